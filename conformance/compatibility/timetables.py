"""Run with the code of a release: leaves schedules amid a retry, a backfill or a move.

    python -m conformance.compatibility.timetables COMMAND LAYOUT URL

work      runs them into these states, and is killed
report    prints what the release reads from the store

The fixtures hold their histories: leave the calls of the workflow and the plans as they are.
"""

from __future__ import annotations

from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import cast
from unittest import mock

from conformance.compatibility.layouts import Layout
from conformance.compatibility.writing import Bug, die, run_command
from durable_core import Store
from durable_flow import workflow
from durable_flow.runtime import Run, Worker, cancel, revive, signal
from durable_flow.schedule import Overlap, backfill, pause, schedule, stop_backfill

# The keys of the schedules of `report`. They are paused, so the calendar starts no run.
RETRIED = "retried"  # its first run is retried, and waits for the end of the second
ADMITTED = "admitted"  # its retried run has had its turn, and is open
REZONED = "rezoned"  # backfills three days, of which the second has run in the former zone
STOPPED = "stopped"  # backfills three days, and no worker has seen `stop_backfill`
MOVING = "moving"  # has ended in its queue, and has not been started in `OTHER_QUEUE`

CANCELLED = "cancelled"  # was not paused

DAY = timedelta(days=1)
DAYS = [datetime(1999, 3, day, tzinfo=UTC) for day in (1, 2, 3)]
ZONE = "Asia/Tokyo"
OTHER_QUEUE = "night"
TICK = timedelta(seconds=30)  # the interval of `tick`, and its jitter


def run_of(key: str, due: datetime) -> str:
    """Returns the id of a run of `report`."""
    return f"report/{key}/{due.isoformat()}"


class Reports:
    """The workflows. A run of `report` stays open until it gets the signal "go".

    Attributes:
        begun: The runs of `report` that have done their step.
        is_broken: Whether that step fails.
    """

    def __init__(self) -> None:
        self.begun: list[str] = []
        self.is_broken = False

        @workflow
        async def report(run: Run, due: datetime) -> None:
            await run.step("begin", self._begin, run.workflow)
            await run.awaiting("go", str)

        @workflow
        async def tick(run: Run, due: datetime) -> timedelta:
            return await run.now("began") - due

        self.report = report
        self.tick = tick

    async def _begin(self, run: str) -> None:
        if self.is_broken:
            raise Bug
        self.begun.append(run)

    async def settle(self, store: Store) -> None:
        """Runs the schedules and their runs as far as they go."""
        await Worker(store, name="worker").settle([self.report, self.tick])

    async def end(self, store: Store, key: str, run: str) -> None:
        """Ends a run, and has its schedule notice that without waiting for the next poll."""
        await signal(store, run, "go", "yes")
        await self.settle(store)
        await pause(store, self.report, key=key)
        await self.settle(store)


async def declare(
    store: Store, key: str, overlap: Overlap = "queue", zone: str = "UTC", queue: str | None = None
) -> None:
    """Creates or changes a schedule of `report`."""
    await schedule(
        store, "report", key=key, every=DAY, missed="each", overlap=overlap, zone=zone, queue=queue
    )


async def _begin_backfill(store: Store, reports: Reports, key: str, *days: datetime) -> None:
    await backfill(store, "report", min(days), max(days), key=key)
    await reports.settle(store)


async def _leave_retries(store: Store, reports: Reports) -> None:
    reports.is_broken = True
    for key in RETRIED, ADMITTED:
        await _begin_backfill(store, reports, key, DAYS[0])
    reports.is_broken = False
    await _begin_backfill(store, reports, RETRIED, DAYS[1])
    for key in RETRIED, ADMITTED:
        await revive(store, run_of(key, DAYS[0]))
    await reports.settle(store)


async def _leave_backfills(store: Store, reports: Reports) -> None:
    await _begin_backfill(store, reports, REZONED, DAYS[1])
    await reports.end(store, REZONED, run_of(REZONED, DAYS[1]))
    await declare(store, REZONED, zone=ZONE)
    for key in REZONED, STOPPED:
        await _begin_backfill(store, reports, key, *DAYS)


async def _interrupt_move(store: Store) -> None:
    await backfill(store, "report", DAYS[0], DAYS[0], key=MOVING)
    failing = mock.patch.object(type(store), "deliver_or_start", side_effect=ConnectionError)
    with failing, suppress(ConnectionError):
        await declare(store, MOVING, queue=OTHER_QUEUE)


async def work(layout: Layout, url: str) -> None:
    """Runs the schedules into their states, and kills this process."""
    reports = Reports()
    async with layout.open(url) as opened:
        store = cast("Store", opened)  # each layout with a URL has a catalog
        for key in RETRIED, ADMITTED, REZONED, STOPPED, MOVING:
            await declare(store, key, "cancel" if key == ADMITTED else "queue")
            await pause(store, "report", key=key)
        await declare(store, CANCELLED)
        await cancel(store, f"schedule:report/{CANCELLED}")
        await _leave_retries(store, reports)
        await _leave_backfills(store, reports)

        await stop_backfill(store, "report", key=STOPPED)
        await _interrupt_move(store)
        await schedule(store, reports.tick, every=TICK, missed="last", jitter=TICK)
        die()


if __name__ == "__main__":
    run_command(work, None)
