"""Triggers a schedule for an operator, who must get exactly the one run that was meant."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from durable_console._service.summaries import schedules
from durable_console._service.summaries.schedule_requests import unended_run
from durable_core import Store

if TYPE_CHECKING:
    from durable_flow.schedule import Scheduled

OUTLOOK: Mapping[str, str] = {
    "skip": "It is skipped if another run begins first.",
    "queue": "It waits until earlier runs have ended.",
    "cancel": "It cancels an earlier run that has not ended, unless that is backfilled or retried.",
}
"""What becomes of a triggered run, by an overlap policy other than "allow"."""


async def check(store: Store, typed: str) -> Scheduled:
    """Returns the schedule to trigger.

    Raises: `ValueError` if an earlier trigger still waits, or the overlap policy would skip it.
    """
    one = await schedules.read_changeable(store, typed)
    if one.state != "failed":  # which refuses every request
        await _check_none_waits(store, one)
        await _check_not_skipped(store, one)
    return one


async def trigger(store: Store, typed: str) -> str:
    """Requests one more run, and returns its id. It refuses what `check` does."""
    from durable_flow import schedule

    return await schedule.trigger(store, (await check(store, typed)).name)


async def _check_none_waits(store: Store, one: Scheduled) -> None:
    if one.triggered:
        pending = await schedules.reasons_to_wait(store, one)
        refusal = (
            f"nothing was triggered, because the run {one.triggered[0]} was triggered before, and "
            "has not begun."
        )
        raise ValueError(" ".join([refusal, *(pending.reasons if pending else ())]))


async def _check_not_skipped(store: Store, one: Scheduled) -> None:
    if one.overlap != "skip":
        return
    refusal = f'nothing was triggered, because {one.name} has overlap="skip", and'
    if last := await unended_run(store, one):
        raise ValueError(f"{refusal} {last.workflow} has not ended: wait for it, or cancel it")
    if one.queued:
        raise ValueError(f"{refusal} earlier runs wait for their turn: wait for them")
