"""What the console shows of a schedule: its plan, and the runs that it skipped."""

from datetime import timedelta

from asking import ask, console
from durable_conformance.testing import ManualClock, MemoryDurable
from durable_flow.runtime import Run, Worker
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


async def test_the_page_of_schedules_shows_an_interval_and_an_input():
    store = MemoryDurable(clock=(clock := ManualClock()))
    await schedule(store, "report", every=timedelta(seconds=90), key="acme", input={"to": "<b>"})
    await schedule(store, "report", every=timedelta(hours=36))
    clock.advance(timedelta(seconds=90))
    await Worker(store).settle({"report": report})
    page = (await ask(console(store), "/schedules")).text
    assert "every 90 s" in page
    assert "every 36 h" in page
    assert "&lt;b&gt;" in page
    assert "workflow?id=report/acme/" in page.replace("%2F", "/")
