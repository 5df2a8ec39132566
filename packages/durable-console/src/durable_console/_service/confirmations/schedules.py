"""What to confirm before a request to a schedule."""

from durable_console._service.actions import triggers
from durable_console._service.confirmations.confirmation import Confirmation, Hazard, Subject
from durable_console._service.confirmations.endings import ENDS_WORK
from durable_console._service.recovery.consequences import consequences_of
from durable_console._service.summaries.schedule_requests import describe_backfill, unended_run
from durable_console._service.summaries.schedules import read_changeable
from durable_core import Store, keys
from durable_flow._recovery.families import Families


async def of_trigger(store: Store, name: str) -> Confirmation:
    """Describes a trigger. With `overlap="cancel"`, it cancels whichever run is in flight then."""
    schedule = await triggers.check(store, name)
    cancels = schedule.overlap == "cancel"
    run = (
        await unended_run(store, schedule) if cancels and not schedule.is_last_run_spared else None
    )
    doomed = [] if run is None else [run]
    return Confirmation(
        verb="trigger",
        what=schedule.name + "".join(f", and cancel {one.workflow}" for one in doomed),
        label="Trigger it, and cancel the earlier run" if doomed else "Trigger it",
        hazards=ENDS_WORK if cancels else [],
        effect=triggers.OUTLOOK.get(schedule.overlap, ""),
        subjects=[Subject(keys.SCHEDULE + schedule.name)],
        others=[one.workflow for one in doomed],
        notes=await consequences_of(Families(store), "cancel", doomed),
        decisive=(schedule.name, [one.workflow for one in doomed]),
        is_spelled_out=not doomed,
    )


async def of_stopping_backfill(store: Store, name: str) -> Confirmation:
    """Describes the stop of a schedule's backfills. One that comes too late drops nothing."""
    schedule = await read_changeable(store, name)
    left = schedule.backfill
    return Confirmation(
        verb="stop",
        what=f"the backfills of {schedule.name}",
        label="Stop the backfill",
        hazards=[] if left is None else [Hazard.DROPS_WORK],
        effect="" if left is None else f"They have yet to start {describe_backfill(left)}.",
        subjects=[Subject(keys.SCHEDULE + schedule.name)],
        decisive=schedule.name,
        size=0 if left is None else left.to_start,
        is_spelled_out=True,
    )
