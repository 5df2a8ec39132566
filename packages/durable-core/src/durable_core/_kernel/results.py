"""What follows when the workflow function has returned."""

from typing import cast

from durable_core import history, keys
from durable_core._again import Again
from durable_core._functions.unawaited import check_all_awaited
from durable_core._kernel.api.replay import Replay
from durable_core._kernel.driver.driver import Driver
from durable_core._kernel.errors import cancellation_in
from durable_core._kernel.machine.machine import Machine
from durable_core._log import log
from durable_core.contract import Failed
from durable_core.errors import Cancelled, DurableError
from durable_core.history._cancellation import cancel_reason
from durable_core.history._deadlines import is_cancelled_only_by_deadline


async def result_of(replay: Replay, driver: Driver) -> object:
    """Returns the function's result as read back from the store, or raises `Cancelled`."""
    machine = driver.machine
    records = replay.records
    reason = machine.cancellation.reason
    replay.telling.end_turn(())
    if reason is not None:
        await driver.writer.flush()  # operators see where it was cancelled
    if machine.end.is_cancelled:
        raised = cancellation_in(machine.main.error)
        raise raised or Cancelled(records.workflow, "asyncio", reason or "")
    check_all_awaited(replay.not_awaited, records.workflow)
    value = machine.main.task.result()
    if isinstance(value, Again):
        if keys.CANCEL in records:
            await _settle_cancellation_for_restart(machine)
        replay.waits.keep_unseen()
        return Again(records.as_stored(keys.INPUT, cast("Again[object]", value).value))
    if machine.main.awareness.knows and keys.CANCELLED not in records:  # as in `asyncio.sleep`
        await records.note(keys.CANCELLED, None)
    stored = records.as_stored(keys.OUTCOME, value)
    if isinstance(history.read_outcome(stored), Failed):
        raise DurableError(
            f"workflow {records.workflow!r} returned a dict with the key 'cancelled:', which is "
            "reserved for cancelled workflows"
        )
    return stored


async def _settle_cancellation_for_restart(machine: Machine) -> None:
    """A restart drops the request if `cancelled:` is recorded, and else passes it on.

    The workflow ends instead if the next iteration would only repeat this one: its deadline stays
    passed, or it has no call that could raise `Cancelled`.
    """
    records = machine.journal.records
    knows = machine.main.awareness.knows
    if knows and not is_cancelled_only_by_deadline(records):
        if keys.CANCELLED not in records:
            await records.note(keys.CANCELLED, None)
    elif knows or keys.CANCELLED in records or not machine.cancellation.has_had_chance:
        log.warning("%s: returns Again, and ends as cancelled", records.workflow)
        raise Cancelled(records.workflow, "asyncio", cancel_reason(records))
