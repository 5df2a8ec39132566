"""Triggers a schedule for an operator, who must not be promised a run that will be dropped."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from durable_console._service.summaries import schedules
from durable_core import Store, keys
from durable_flow._timeline.status import ended_at
from durable_flow.runtime import status

OUTLOOK: Mapping[str, str] = {
    "allow": "It starts when a worker is free.",
    "skip": "It is skipped if another run begins first.",
    "queue": "It waits until earlier runs have ended.",
    "cancel": "It cancels an earlier run that has not ended.",
}
"""What becomes of a triggered run, by the overlap policy."""


class Triggered(NamedTuple):
    """The id of the run that was requested, and the schedule's overlap policy."""

    run: str
    overlap: str


async def trigger(store: Store, typed: str) -> Triggered:
    """Requests one more run. Raises: `ValueError` if the overlap policy would skip it."""
    from durable_flow import schedule

    name = typed.removeprefix(keys.SCHEDULE)
    one = next((one for one in await schedule.schedules(store) if one.name == name), None)
    if one is not None and one.overlap == "skip" and one.state not in ("finished", "failed"):
        refusal = f'nothing was triggered, because {name} has overlap="skip", and'
        last = await status(store, one.last_run) if one.last_run else None
        if last is not None and ended_at(last) is None:
            raise ValueError(f"{refusal} {last.workflow} has not ended: wait for it, or cancel it")
        if one.queued:
            raise ValueError(f"{refusal} earlier runs wait for their turn: wait for them")
    return Triggered(await schedules.trigger(store, typed), one.overlap if one else "allow")
