"""A store's clock that stays ahead of a corrected machine's clock is reported."""

import time
from datetime import UTC, datetime, timedelta

import pytest

from durable_core.backend.microseconds import micros
from durable_flow.runtime import Worker, start
from durable_sqlite import _transaction, open

HOUR = timedelta(hours=1)


async def ping(run): ...


@pytest.fixture
def url(tmp_path):
    return f"sqlite:///{tmp_path / 'shop.db'}"


async def work_with_lead(store, lead):
    with pytest.MonkeyPatch.context() as patch:
        ahead = micros(lead)
        patch.setattr(_transaction, "clock", lambda: time.time_ns() // 1000 + ahead)
        await start(store, "ping/1")
        await Worker(store).settle({"ping": ping})


async def findings_of(store):
    return [(verdict, text) for verdict, text in await store.diagnose() if "clock" in text]


async def test_a_new_worker_warns_once_and_the_doctor_fails(url, caplog):
    async with open(url) as store:
        await work_with_lead(store, 8 * HOUR)
    async with open(url) as store:
        for _ in range(2):
            await Worker(store).settle({"ping": ping})
        (warning,) = caplog.messages
        assert "8.0 hours ahead" in warning
        assert "run that much early. Check the machine's clock" in warning
        assert await findings_of(store) == [("bad", warning)]
        assert await store.scheduler.now() > datetime.now(UTC) + 7 * HOUR


async def test_a_lead_below_an_hour_is_not_reported(url, caplog):
    async with open(url) as store:
        await work_with_lead(store, 0.9 * HOUR)
        await Worker(store).settle({"ping": ping})
        assert (caplog.messages, await findings_of(store)) == ([], [])


async def test_the_doctor_finds_a_lead_that_only_a_running_worker_has(url, caplog):
    async with open(url) as running:
        await work_with_lead(running, 720 * HOUR)
        await Worker(running).settle({"ping": ping})
        assert "30.0 days ahead" in caplog.text
        assert "restart every process" in caplog.text
        async with open(url) as new:
            for keep, verdict in [(HOUR, "bad"), (timedelta(0), "warning")]:
                await running.announce("web-1", 1, ["ping"], keep)
                assert "30.0 days ahead" in dict(await findings_of(new))[verdict]


async def test_a_restart_ends_the_failure_for_a_worker_that_was_killed(url):
    async with open(url) as killed:
        await work_with_lead(killed, 720 * HOUR)
        await killed.announce("old", 1, ["ping"], HOUR)
    async with open(url) as restarted:
        await restarted.announce("new", 1, ["ping"], HOUR)
        assert "bad" not in dict(await findings_of(restarted))
        assert not await restarted.workers()


async def test_a_new_worker_does_not_keep_hiding_the_lead_of_a_running_one(url):
    async with open(url) as running:
        await work_with_lead(running, 720 * HOUR)
        async with open(url) as new:
            for _ in range(2):
                await running.announce("old", 1, ["ping"], HOUR)
                await new.announce("new", 1, ["ping"], HOUR)
            assert "in the worker old" in dict(await findings_of(new))["bad"]
