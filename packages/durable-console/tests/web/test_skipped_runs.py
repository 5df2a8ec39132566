"""What the console shows of the runs that a schedule skipped."""

from datetime import timedelta

from asking import ask
from durable_conformance.testing import ManualClock, MemoryDurable
from durable_console import console
from durable_core import Run, Worker
from durable_flow.schedule import schedule


async def report(run: Run) -> None:
    pass


async def test_the_page_of_a_schedule_shows_skipped_runs_of_earlier_rounds():
    store = MemoryDurable(clock=(clock := ManualClock()))
    await schedule(store, "report", "@hourly")
    for hours in (3, 1, 5, 1):
        clock.advance(timedelta(hours=hours))
        await Worker(store).settle({"report": report})
    page = (await ask(console(store), "/workflow?id=schedule:report")).text
    assert "skipped 2 runs" in page
    assert "skipped 4 runs" in page
