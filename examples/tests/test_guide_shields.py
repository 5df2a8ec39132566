"""The protected blocks of the guide to cancellation, with a cancellation in their first step."""

from datetime import timedelta

import durable_core
from durable_conformance.testing import ManualClock, MemoryDurable, crash_everywhere
from durable_flow.runtime import Worker
from examples.tests.pages import Page


async def test_a_restart_survives_crashes_and_cancellations():
    assert "start" in (await crash_everywhere(Page("cancellation")["maintenance"])).keys


async def test_a_restart_that_is_cancelled_halfway_starts_again():
    page, store, done = Page("cancellation"), MemoryDurable(clock=(clock := ManualClock())), []
    maintenance = page["maintenance"]

    async def do(action: str) -> None:
        done.append(action)
        await maintenance.cancel(store, 1)
        clock.advance(timedelta(seconds=10))  # so the next call looks for that

    page["do"] = do
    await maintenance.start(store, 1)
    await Worker(store).settle(maintenance)
    assert done == ["stop", "start"]


async def test_a_cancelled_conversion_removes_its_file_on_the_other_queue(tmp_path, capsys):
    page = Page("cancellation")
    conversion, on_host = page["conversion"], page["on_host"]
    url = f"sqlite:///{tmp_path}/store.db"
    async with durable_core.open(url) as store, durable_core.open(url, queue="host") as host:
        await conversion.start(store, 1)
        await Worker(store).settle(conversion)
        await Worker(host).settle(on_host)
        await conversion.cancel(store, 1)
        for _ in range(2):
            await Worker(store).settle(conversion)
            await Worker(host).settle(on_host)
        assert await conversion.result(store, 1) is not None
    assert capsys.readouterr().out == "convert\nremove\n"
