"""Follows what the docstring of `skip_time` says about a periodic job."""

from datetime import timedelta
from pathlib import Path

from durable_conformance.testing import ManualClock, MemoryDurable, skip_time
from durable_flow import BlockingClient
from durable_flow.schedule import schedule


async def test_a_periodic_job_runs_once_the_test_has_scheduled_it(tmp_path: Path) -> None:
    client = BlockingClient(f"sqlite:///{tmp_path / 'unused.db'}")
    reports: list[str] = []

    @client.job(name="daily report", cron="@daily")
    def report() -> None:
        reports.append("sent")

    store = MemoryDurable(clock=ManualClock())
    await schedule(store, report, "@daily")
    await skip_time(store, [report], until=timedelta(days=1))
    reports.clear()  # the clock may have begun at a due time

    await skip_time(store, [report], until=timedelta(days=3))
    assert reports == ["sent"] * 3
