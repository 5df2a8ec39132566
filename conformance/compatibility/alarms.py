"""Run with the code of a release: leaves workflows that sleep until a `datetime`.

    python -m conformance.compatibility.alarms COMMAND LAYOUT URL

work      runs the workflows into these states, and is killed
report    prints what the release reads from the store

The fixtures hold their histories: leave the calls of the workflow as they are.
"""

from __future__ import annotations

from collections.abc import Mapping
from datetime import UTC, datetime, timedelta, timezone
from typing import Never

from conformance.compatibility.layouts import Layout
from conformance.compatibility.workflows import SOON
from conformance.compatibility.writing import die, run_command
from durable_core import Durable
from durable_flow.runtime import Run, Worker, start

PASSED = "reminder/passed"  # its time was in the past, so it has never slept
OVERDUE = "reminder/overdue"
DISTANT = "reminder/distant"
ALL = PASSED, OVERDUE, DISTANT

_INDIA = timezone(timedelta(hours=5, minutes=30))
LONG_AGO = datetime(2001, 2, 3, 4, 5, tzinfo=UTC)
FAR_AHEAD = datetime(2126, 7, 8, 9, 10, 11, 121314, tzinfo=_INDIA)


class Reminders:
    """The workflow.

    Attributes:
        times: Until when each workflow asks to sleep.
        reminded: The workflows whose step has run.
    """

    def __init__(self, times: Mapping[str, datetime]) -> None:
        self.times = times
        self.reminded: list[str] = []

    async def settle(self, store: Durable[Never]) -> None:
        """Runs what is due."""
        await Worker(store, name="reminders").settle({"reminder": self._reminder})

    async def _reminder(self, run: Run[Never]) -> str:
        await run.sleep("appointment", self.times[run.workflow])
        await run.step("remind", self._remind, run.workflow)
        return await run.awaiting("reply", str)

    async def _remind(self, caller: str) -> None:
        self.reminded.append(caller)


async def work(layout: Layout, url: str) -> None:
    """Runs the workflows into their states, and kills this process."""
    async with layout.open(url) as store:
        for one in ALL:
            await start(store, one)
        times = {PASSED: LONG_AGO, OVERDUE: datetime.now(_INDIA) + SOON, DISTANT: FAR_AHEAD}
        await Reminders(times).settle(store)
        die()


if __name__ == "__main__":
    run_command(work, None)
