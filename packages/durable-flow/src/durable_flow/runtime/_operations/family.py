"""Cancels the children of a workflow that is cancelled, ends, continues as new or is deleted.

[RUN-CHILD-ORPHAN] A parent that finishes or is cancelled cancels its children. A pass notes a
    child's id before starting the child, so the child is cancelled also if the call was cancelled,
    or the worker died, during the start. `Again` and `delete` cancel the children as a return does.
    A failed workflow keeps the children for `revive`, until the failed workflow's own parent ends.
[RUN-CHILD-DELETED] A parent never gets the end of a child cancelled by the parent's deletion. If
    the parent's id is started again, the call waits for the child's cleanup, and then starts the
    child anew, with new idempotency keys. A child that finished without receiving the cancellation
    keeps its result.
[RUN-CHILD-DELETE-RACE] `delete` marks an unfinished workflow before it last reads the children. A
    pass that knows the mark starts no child, and an earlier pass cancels the child it starts.
[RUN-CHILD-FAILED-AGAIN] A child that has failed since its cancellation is not revived by the
    further passes of its parent, since each failure wakes the parent. If it has yet to get
    `Cancelled`, it is revived once as the parent ends.
"""

from collections.abc import Container
from typing import cast

from durable_core import keys
from durable_core.contract import Durable, Failed, Recorded
from durable_core.engines.failures import attach_details, details_of
from durable_core.engines.stores import load_at_least, thresholds
from durable_core.errors import NotAsked, NotParsed
from durable_core.history.sealing import Sealer
from durable_flow.runtime import history
from durable_flow.runtime._operations.details import with_noted_details
from durable_flow.runtime._operations.store_calls import revive_failed, send_to_engine
from durable_flow.runtime.history._children import (
    NOTICE,
    has_left_child,
    noted_children,
    starting_call,
    starting_link,
)

PARENT_ENDED = "the workflow that started it has ended"
PARENT_BEGAN_AGAIN = "the workflow that started it has continued as new"
PARENT_DELETED = "the workflow that started it was deleted"
# The key of a record that only wakes a parent. Nobody reads it, so it does no harm in a later run
# of the parent.
_WAKEUP = f"{NOTICE}wakeup"


async def report_end(durable: Durable, parent: str, child: str, end: object) -> Recorded | None:
    """Sends a child's end to its parent, and returns the parent's record if that is a failure.

    The parent keeps the first end that it gets. A revived parent asks the store for a later end, so
    call `wake_parent` once that is stored.
    """
    try:
        recorded = await durable.arrive(parent, keys.ENDED + child, end, asked=True)
    except NotAsked:
        return None
    return recorded if history.child_failure_kind(recorded.value) == "Failed" else None


async def repeat_report(durable: Durable, parent: str, child: str) -> bool:
    """Reports a child's end to its parent again, and returns whether the child has ended.

    Clauses: [RUN-CHILD-LOST]
    """
    ended = Sealer.of(durable).reveal(await durable.result(child))
    if ended is None:
        return False
    ended = await with_noted_details(durable, child, ended)
    if isinstance(ended, Failed):
        is_cancelled = keys.CANCEL in await durable.checkpointer.load(child)
        if is_cancelled and await is_ending(durable, parent):
            ended = attach_details(Failed(ended.reason, cancelled=True), details_of(ended))
    with thresholds.copying():
        await report_end(durable, parent, child, history.child_end_record(ended))
    return True


async def is_ending(durable: Durable, parent: str) -> bool:
    """Returns whether a parent is cancelled, or is being deleted. [RUN-CANCEL-CHILD]"""
    records = await durable.checkpointer.load(parent)
    return keys.CANCEL in records or keys.DELETING in records


async def has_parent_ended(durable: Durable, parent: str, child: history.History) -> bool:
    """Loads a parent's records, and returns whether it has ended without this child."""
    records = await load_at_least(durable.checkpointer, parent, [keys.OUTCOME, keys.LIFE])
    return has_left_child(records, child)


async def wake_parent(durable: Durable, parent: str) -> None:
    """Wakes a parent in its own queue, unless it has ended."""
    await send_to_engine(durable, parent, _WAKEUP, None)


def is_left_over(records: history.History) -> bool:
    """Returns whether a child was cancelled because a workflow above it was deleted."""
    return keys.CANCEL in records and records[keys.CANCEL] == PARENT_DELETED


async def cancel_children_of(
    durable: Durable,
    workflow: str,
    records: history.History,
    reason: str,
    *,
    verify: bool = True,
    spared: Container[str] = (),
    is_final: bool = True,
) -> bool:
    """Cancels the children that have not ended, and returns whether there are any. [RUN-CHILD]

    In data format 1, a `child:` record may be a step's result instead. So with `verify`, a workflow
    is cancelled only if its start was noted, or its own records name this parent. [RUN-OLD-KEYS]

    The children of the calls whose names are `spared` go on, and do not count. `is_final` is as for
    `cancel_child`.
    """
    recorded = history.children(records)
    are_running = False
    for key, child in recorded.items():
        if key in spared:
            continue
        end = f"{keys.ENDED}{child}"
        if end not in records:
            is_known = not verify or f"{keys.STARTING}{child}" in records
            if is_known or await _records_of_child(durable, child, workflow) is not None:
                are_running |= await cancel_child(durable, str(child), reason, is_final=is_final)
        elif history.child_failure_kind(records[end]) == "Failed":
            was_revived = history.next_attempt_due(records, key) is not None
            must_end = was_revived or keys.CANCEL in records
            # A child reports its end only once, so one that has failed does not count as running.
            await _leave_failed_child(
                durable, str(child), workflow, reason, must_end=must_end, is_final=is_final
            )
    for child, link in _unrecorded_starts(workflow, records, recorded).items():
        if starting_call(records, child) not in spared:
            are_running |= await cancel_if_started(durable, child, link, reason)
    return are_running


def has_open_children(records: history.History) -> bool:
    """Returns whether `cancel_children_of` may act: a child has not ended, or has failed."""
    children = (*history.children(records).values(), *noted_children(records))
    # Remove duplicates: most children are in both lists.
    ends = dict.fromkeys([f"{keys.ENDED}{child}" for child in children])
    return any(
        end not in records or history.child_failure_kind(records[end]) == "Failed" for end in ends
    )


def _unrecorded_starts(
    workflow: str, records: history.History, recorded: dict[str, object]
) -> dict[str, list[object]]:
    """Returns the children whose start was begun and never recorded as done.

    Each comes with the `parent:` record that its start would write.
    """
    known = set(map(str, recorded.values()))
    life = records[keys.LIFE] if keys.LIFE in records else None
    return {
        child: history.parent_record(workflow, starting_call(records, child), life)
        for child in noted_children(records)
        if child not in known and keys.ENDED + child not in records
    }


async def cancel_if_started(durable: Durable, child: str, link: object, reason: str) -> bool:
    """Cancels a child whose start was interrupted, and returns whether it has yet to end.

    `link` is the `parent:` record that the start would write first.
    """
    records = await durable.checkpointer.load(child)
    if starting_link(child, records) != link or keys.OUTCOME in records or is_left_over(records):
        return False
    if keys.INPUT not in records:
        # Without an input the child has no queue yet. A cancellation would wake it in one where no
        # worker may know it, so delete it instead.
        await durable.delete(child)
        return False
    return await cancel_child(durable, child, reason)


async def is_disowned(durable: Durable, child: str) -> bool:
    """Returns whether a child has an input, but its link to the parent was deleted or lost."""
    records = await durable.checkpointer.load(child)
    return keys.INPUT in records and starting_link(child, records) is None


async def cancel_child(durable: Durable, child: str, reason: str, *, is_final: bool = True) -> bool:
    """Cancels a child, and returns whether it exists.

    A failed child runs again, unless the failure was in the cleanup. `is_final` is false if the
    parent's next pass may repeat this call. [RUN-CHILD-FAILED-AGAIN]
    """
    exists = await send_to_engine(durable, child, keys.CANCEL, reason)
    if exists and isinstance(await durable.result(child), Failed):
        records = await durable.checkpointer.load(child)
        if keys.CANCELLED in records or (keys.FAILED_SINCE_CANCEL in records and not is_final):
            await cancel_children_of(durable, child, records, reason, is_final=is_final)
        else:
            await revive_failed(durable, child)
    return exists


async def _leave_failed_child(
    durable: Durable, child: str, parent: str, reason: str, *, must_end: bool, is_final: bool
) -> None:
    """Cancels what still runs of a child that has reported a failure.

    The child itself is cancelled if somebody has revived it, or with `must_end`. Otherwise it stays
    failed, and only its own children are cancelled, since nothing will wait for them any more.
    """
    records = await _records_of_child(durable, child, parent)
    if records is None or keys.OUTCOME in records:
        return
    # A child reports its failure to the parent before the store has it, so check both.
    has_reported = history.reported_failure(records) is not None
    if not must_end and (has_reported or isinstance(await durable.result(child), Failed)):
        await cancel_children_of(durable, child, records, reason, is_final=is_final)
    else:
        await cancel_child(durable, child, reason, is_final=is_final)


async def _records_of_child(durable: Durable, child: object, parent: str) -> history.History | None:
    """Returns the records of a child, or `None` if it has another parent or cannot be read."""
    try:
        keys.check_workflow(cast("str", child))  # raises for anything but a valid id
    except TypeError, ValueError:
        return None
    try:
        records = await durable.checkpointer.load(str(child))
    except NotParsed:  # an unreadable child must not keep its parent from ending
        return None
    return records if history.parent_of(records) == parent else None
