"""How every client puts a signal into an inbox."""

from collections.abc import Iterable, Mapping, Sequence
from itertools import dropwhile, islice

from durable_core import keys
from durable_core._steps.storing import as_stored
from durable_core._values.plain_form import is_dict
from durable_core.backend._excerpts import load_at_least
from durable_core.codec import first_by_value, is_same_value
from durable_core.contract import Client, Durable, Entry, Failed, Recorded
from durable_core.errors import NotAsked, TooLarge
from durable_core.history._later_waits import ended_waits, wait_names
from durable_core.history._signals import LateSignal, Signal, signal_id

# How many signals are kept after a wait has ended, so that a sender cannot fill the history.
_MOST_LATE = 10


async def load_waits(
    durable: Durable, workflow: str, key: str, others: Sequence[str], mentioning: Sequence[str]
) -> Mapping[str, object]:
    """Like `load_at_least` of `others`, with the answers and deadlines of the waits for a key."""
    number = 2
    while True:
        names = list(islice(wait_names(key), number))
        wanted = [*others, *names, *(keys.UNTIL + name for name in names)]
        records = await load_at_least(durable.checkpointer, workflow, wanted, mentioning=mentioning)
        if len(ended_waits(records, key)) < number:
            return records
        number *= 8


async def keep_late(
    durable: Durable,
    workflow: str,
    key: str,
    value: object,
    records: Mapping[str, object],
    signals: Iterable[Signal],
    awaited: str | None,
) -> Recorded:
    """Keeps a signal whose key has an answer, in case the workflow waits again.

    Unless the workflow already waits again, the sender gets the existing answer, which may be the
    last.

    [RUN-SIGNAL-LATE] After a wait has ended, up to ten different values without `once` are kept for
        the later waits of the same iteration. No worker, not even an older one, delivers these
        values to another iteration. If `Again` discards a value that equals no answer, the worker
        warns once, with the line of the wait.
    """
    name = ended_waits(records, key)[-1]
    stored = as_stored(durable.checkpointer, workflow, key, value)
    last = Recorded(records[name], is_same_value(records[name], stored))
    is_awaited = awaited is not None and awaited not in records
    if last.first and not is_awaited and keys.UNTIL + name not in records:
        # The wait had no timeout, so its answer was a signal, and this equal value repeats it.
        return last
    since = set(dropwhile(name.__ne__, records))
    earlier = [one.value for one in signals if one.key == key and one.entry in since]
    number = position_of(stored, earlier)
    if number >= _MOST_LATE and not is_awaited:
        return last
    life = records.get(keys.LIFE)
    message = LateSignal(key, value, False).as_entry(life)
    try:
        entry = await deliver_signal(
            durable, durable, workflow, message, signal_id(name, life, number, "late")
        )
    except NotAsked:  # the workflow has finished
        return last
    except TooLarge as refused:
        if is_awaited:
            raise TooLarge(refused.reason, workflow, key) from None
        return last
    if not is_awaited:
        return last
    kept = entry.value["value"] if is_dict(entry.value) else entry.value
    return first_by_value(durable, value, Recorded(earlier[0] if earlier else kept, False))


def position_of(value: object, earlier: list[object]) -> int:
    """Returns where an equal value is among the earlier values, or else the next position."""
    for position, other in enumerate(earlier):
        if is_same_value(other, value):
            return position
    return len(earlier)


async def deliver_signal(
    client: Client, durable: Durable | None, workflow: str, message: object, once: str | None
) -> Entry[object]:
    """Delivers to a workflow that has not finished.

    A failed workflow keeps the message until revived.
    """
    try:
        return await client.deliver(workflow, message, once=once, asked=True)
    except NotAsked as refused:
        if refused.state != "failed" or durable is None:
            raise
    # The workflow has failed. `append` stores the message without waking the workflow.
    entry = await durable.checkpointer.append(workflow, message, once=once)
    if isinstance(await durable.result(workflow), Failed):
        return entry
    # If the new entry is the only record, the workflow was deleted meanwhile.
    if list(await durable.checkpointer.load(workflow)) == [entry.key]:
        await durable.checkpointer.discard(workflow)
        raise NotAsked(workflow)
    # The workflow was revived meanwhile, so deliver again to wake it.
    return await client.deliver(workflow, message, once=once, asked=True)
