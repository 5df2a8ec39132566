"""What to confirm before a request to a schedule."""

from typing import TYPE_CHECKING

from durable_console._service.actions.triggers import OUTLOOK, unended_run
from durable_console._service.confirmations.confirmation import Confirmation, Hazard, Subject
from durable_console._service.confirmations.endings import ENDS_WORK
from durable_console._service.recovery.consequences import consequences_of
from durable_console._service.summaries.schedule_requests import describe_backfill
from durable_core import Store, keys
from durable_flow._recovery.families import Families

if TYPE_CHECKING:
    from durable_flow.schedule import Scheduled


async def of_trigger(store: Store, schedule: Scheduled) -> Confirmation:
    """Describes a trigger. With `overlap="cancel"`, it cancels whichever run is in flight then."""
    cancels = schedule.overlap == "cancel"
    run = await unended_run(store, schedule) if cancels else None
    doomed = [] if run is None else [run]
    return Confirmation(
        verb="trigger",
        what=schedule.name + "".join(f", and cancel {one.workflow}" for one in doomed),
        label="Trigger it, and cancel the earlier run" if doomed else "Trigger it",
        hazards=ENDS_WORK if cancels else [],
        effect=OUTLOOK.get(schedule.overlap, ""),
        subjects=[Subject(keys.SCHEDULE + schedule.name)],
        others=[one.workflow for one in doomed],
        notes=await consequences_of(Families(store), "cancel", doomed),
        is_spelled_out=not doomed,
    )


def of_stopping_backfill(schedule: Scheduled) -> Confirmation:
    """Describes the stop of a schedule's backfills. One that comes too late drops nothing."""
    left = schedule.backfill
    return Confirmation(
        verb="stop",
        what=f"the backfills of {schedule.name}",
        label="Stop the backfill",
        hazards=[] if left is None else [Hazard.DROPS_WORK],
        effect="" if left is None else f"They have yet to start {describe_backfill(left)}.",
        subjects=[Subject(keys.SCHEDULE + schedule.name)],
        is_spelled_out=True,
    )
