"""Reports to operators which undos have not run when a pass fails or waits."""

from collections.abc import Collection
from contextlib import suppress

from durable_core import keys
from durable_core.engines.records import command_line
from durable_core.errors import DurableError
from durable_flow._saga.records import (
    OpenBlock,
    describe_cancel,
    describe_open,
    next_open_key,
    noted_open,
    open_changes,
    pivot_in,
)
from durable_flow.runtime._marks import mark_caution
lazy from durable_flow.runtime.execution._saga_pass import SagaPass


async def report_owed(
    active: SagaPass, error: Exception, owed: dict[str, OpenBlock], declared: Collection[str]
) -> None:
    """Records changes to the list of outstanding undos, and adds the list to the error's log text.

    An undo of an earlier pass stays listed if this one has not declared it, as after a bad deploy.

    Args:
        active: The pass.
        error: Its failure.
        owed: The undos that `cancel` would run, each with its block.
        declared: All undos of this pass.
    """
    records = active.records
    noted = noted_open(records)
    unreached = {
        # With `has_finish`, the advice would promise that `cancel` runs this unreached undo.
        undo: block._replace(has_finish=False)
        for undo, block in noted.items()
        if undo not in declared
    }
    changes = open_changes(noted, owed | unreached, [*declared, *unreached])
    if undos := [*owed, *unreached]:
        advice = _advice(active, owed.values(), is_reached=not unreached)
        mark_caution(error, f"{describe_open(undos[::-1])}. {advice}")
    if changes and not active.is_run_by_tool:
        with suppress(DurableError):  # a store's size limit must not replace the error
            await records.note(next_open_key(records), changes)


def _advice(active: SagaPass, blocks: Collection[OpenBlock], *, is_reached: bool) -> str:
    keep = "Do not fork or delete it"
    if not is_reached:
        return (
            f"{keep}. The replay does not reach all of these: restore the code before you cancel. "
            "A step without an undo stays done, so check first whether one took effect"
        )
    if keys.CANCEL in active.records:  # Another log line says what holds up the cancellation.
        return keep
    effect = describe_cancel(pivot_in(active.records, blocks))
    return f"{keep}. {effect}. To cancel it: `{command_line('cancel', active.workflow)}`"
