"""Restarts a workflow that would end without reading a message that has `start=`.

[RUN-SEND-UNREAD] Instead of the end, the workflow begins again with that message's input and the
    unread messages, as after `Again`. There are two exceptions, which are logged: a cancellation
    discards the messages that came before it, and a run that reads no message uses up the one that
    it was started for.
"""

from durable_core import keys
from durable_core._engine.records import Records
from durable_core.codec import is_same_value
from durable_core.contract import E, Value
from durable_core.errors import NotParsed
from durable_core.history.messages import NO_START, open_envelope
from durable_core.history.starts import start_note


class NextRun(Value):
    """The input of the next run, and the key of the last message that it does not get."""

    input: object
    after: str


def may_run_again(records: Records[E]) -> bool:
    """Returns whether the workflow gets messages with `start=`, as far as its records show."""
    if start_note(records).by_message:
        return True
    return any(_start_of(records, entry) is not NO_START for entry in records.entries(None))


async def next_run(records: Records[E], seen: str | None) -> NextRun | None:
    """Returns the run that the unread messages call for, if any."""
    after = seen or ""
    if keys.CANCEL in records:
        later = records.after(keys.CANCEL)
        after = max([after, *(entry for entry in records.entries(after) if entry not in later)])
    for entry in records.entries(after):
        start = _start_of(records, entry)
        if start is NO_START:
            continue
        if after or not await _was_started_for(records, entry, start):
            return NextRun(start, after)
        after = entry
    return None


async def _was_started_for(records: Records[E], entry: str, start: object) -> bool:
    """Returns whether this run is the one that a message would start: another would do the same."""
    if not is_same_value(records.get(keys.INPUT), start):
        return False
    if entry not in records.after(keys.INPUT):  # a restart has kept it
        return True
    if not start_note(records).by_message:
        return False
    workflow = records.claim.holder.workflow
    written = (await records.checkpointer.history(workflow)).get(keys.INPUT)
    return written is not None and written.token is None  # the input of `Again` has one


def _start_of(records: Records[E], entry: str) -> object:
    try:
        return open_envelope(records[entry]).start
    except NotParsed:  # whoever reads it as a message gets this error
        return NO_START
