"""A worker on a machine without time zone data."""

import sys
import zoneinfo
from datetime import timedelta

from durable_conformance.testing import ManualClock, MemoryDurable
from durable_flow import workflow
from durable_flow.runtime import Worker, status
from durable_flow.schedule import schedule


@workflow
async def report(run) -> None: ...


async def test_it_names_tzdata_and_goes_on_within_an_hour_of_getting_that(monkeypatch, caplog):
    clock = ManualClock()
    store = MemoryDurable(clock=clock)
    await schedule(store, report, "0 0 1 7 *", zone="America/Nome")
    with monkeypatch.context() as patch:
        for module in ["tzdata", *(name for name in sys.modules if name.startswith("tzdata."))]:
            patch.setitem(sys.modules, module, None)
        zoneinfo.ZoneInfo.clear_cache(only_keys=["America/Nome"])
        zoneinfo.reset_tzpath([])
        try:
            await Worker(store).settle(report)
        finally:
            zoneinfo.reset_tzpath()
    assert "install tzdata" in caplog.text
    clock.advance(timedelta(hours=1))
    await Worker(store).settle(report)
    due = (await status(store, "schedule:report")).due
    assert (due.month, due.day) == (7, 1)
