"""The client's half of a signal: see `durable_core.history.signals` for how it is stored.

[RUN-SIGNAL] The value is kept until the workflow reads it, also across `Again` and while the
    workflow has failed, and it answers one wait. It never starts a workflow. If the workflow
    already waits, a value of a wrong type is refused; one that came earlier makes the attempt fail,
    and a corrected signal counts. Without `once`, a signal for a key that has an answer in this
    iteration changes nothing. With `once`, each id counts once, and signals for one key answer one
    iteration each, in order.
[RUN-EARLY] An early answer that was given by `arrive` belongs to its iteration: if `Again` discards
    it unread, that is logged. When the workflow reads one that lies before records of earlier
    calls, a worker records their keys under `life:asked:`.
[RUN-SIGNAL-COST] On a store with `Excerpts` the sender of a signal loads no results of steps. A
    wait for a signal does not look at the signals for other keys.
"""

from typing import cast

from durable_core._operations.store_calls import as_stored
from durable_core._values.plain_form import is_dict
from durable_core.backend._excerpts import load_at_least
from durable_core.client._inbox_limit import check_room_for_signal
from durable_core.codec import first_by_value, is_same_value
from durable_core.contract import Client, Durable, Entry, Failed, Listed, Recorded
from durable_core.errors import NotAsked, TooLarge
from durable_core.history.signals import Signal, signals_in, texts_of
from durable_core.keys import LIFE


def waits_only_for(listed: Listed | None, key: str) -> bool:
    """Returns whether the workflow can neither resume nor continue as new without this answer."""
    if listed is None or listed.state not in ("waiting", "sleeping"):
        return False
    return [(wait.kind, wait.key) for wait in listed.waiting] == [("value", key)]


def waits_for(listed: Listed | None, key: str) -> bool:
    """Returns whether the workflow is known to wait for an answer under this key."""
    waits = () if listed is None else listed.waiting
    return any((wait.kind, wait.key) == ("value", key) for wait in waits)


async def keep_signal(
    client: Client, workflow: str, key: str, value: object, once: str | None, *, is_awaited: bool
) -> Recorded:
    """Puts a signal into the inbox, unless it repeats one. Returns the value that comes first.

    A full inbox still takes one that `is_awaited`, or the workflow could never go on.

    Raises: `NotAsked`, `NotEncodable`.
    """
    # a joined client can only write
    durable = cast("Durable", client) if hasattr(client, "checkpointer") else None
    message_id = None if once is None else _message_id(key, once)
    earlier: list[object] = []
    is_repeat = False
    if durable is not None:
        stored = as_stored(durable.checkpointer, workflow, key, value)
        if once is None:
            records = await load_at_least(
                durable.checkpointer, workflow, (key, LIFE), mentioning=texts_of(key)
            )
            if key in records:
                return Recorded(records[key], is_same_value(records[key], stored))
            # Repeats get the same id, and so do rivals that come at the same moment: the store then
            # keeps one of them.
            earlier = [signal.value for signal in signals_in(records) if signal.key == key]
            number = _position_of(stored, earlier)
            message_id = _message_id(key, records.get(LIFE), number)
            is_repeat = number < len(earlier)

    if not (is_awaited or is_repeat):
        await check_room_for_signal(client, workflow, key)
    message = Signal(key, value, once is not None).as_message()
    try:
        entry = await _deliver(client, durable, workflow, message, message_id)
    except NotAsked as refused:
        raise NotAsked(workflow, key, refused.state) from None
    except TooLarge as refused:
        raise TooLarge(refused.reason, workflow, key) from None
    kept = entry.value["value"] if is_dict(entry.value) else entry.value
    return first_by_value(client, value, Recorded(earlier[0] if earlier else kept, False))


def _position_of(value: object, earlier: list[object]) -> int:
    """Returns where an equal value is among the earlier ones, or else the next position."""
    for position, other in enumerate(earlier):
        if is_same_value(other, value):
            return position
    return len(earlier)


async def _deliver(
    client: Client, durable: Durable | None, workflow: str, message: object, once: str | None
) -> Entry[object]:
    """Delivers to a workflow that has not finished.

    A failed one keeps the message for when it is revived.
    """
    try:
        return await client.deliver(workflow, message, once=once, asked=True)
    except NotAsked as refused:
        if refused.state != "failed" or durable is None:
            raise
    # which wakes nothing, and so starts nothing
    entry = await durable.checkpointer.append(workflow, message, once=once)
    if isinstance(await durable.result(workflow), Failed):
        return entry
    if list(await durable.checkpointer.load(workflow)) == [entry.key]:  # it was deleted meanwhile
        await durable.checkpointer.discard(workflow)
        raise NotAsked(workflow)
    # it was revived meanwhile: this repeat wakes it
    return await client.deliver(workflow, message, once=once, asked=True)


def _message_id(*parts: object) -> str:
    import hashlib  # costs more than the rest of the client, and few programs need it

    return f"signal:{hashlib.sha256(repr(parts).encode()).hexdigest()}"
