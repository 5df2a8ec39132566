"""A `timeout` beyond the budget gives its own step more time, and no other step."""

import asyncio
from datetime import timedelta

import pytest
from combining import POLICIES, in_turn
from shop import HOUR, Shop

from durable_core import Finished, Retry
from durable_flow.runtime import Worker, signal, start

MINUTE = timedelta(minutes=1)
ONCE = Retry(attempts=1)
ID = "backup/1"


class SlowShop(Shop):
    """`log` has the whole minutes for which each attempt of `work` ran."""

    async def work(self, minutes: int) -> None:
        ticks = 0
        try:
            while ticks < minutes * 6:
                self.clock.advance(MINUTE / 6)
                ticks += 1
                for _ in range(20):
                    await asyncio.sleep(0)
        finally:
            self.log.append(ticks // 6)


@pytest.fixture
def shop(monkeypatch):
    monkeypatch.setattr("durable_flow.runtime.worker._loop.loop._MOVED_CLOCK", 0)
    return SlowShop()


async def run_once(shop, workflow, **options):
    await start(shop.store, ID, **options)
    await shop.settle(workflow, retry=ONCE)
    return await shop.result(ID)


@in_turn(
    pytest.mark.parametrize("options", [{}, {"retry": ONCE}, {"at_most_once": True}], ids=str),
    POLICIES,
)
async def test_a_step_runs_until_its_timeout(shop, options, policy, caplog):
    """RUN-STEP-LONG-TIMEOUT"""

    async def backup(run):
        await run.awaiting("go", bool)
        await run.step("copy", shop.work, 59, timeout=HOUR, **options)

    worker = Worker(shop.store, cache=policy, retry=ONCE)
    await start(shop.store, ID, deadline=2 * HOUR)
    await worker.settle(backup)
    await signal(shop.store, ID, "go", True)
    await worker.settle(backup)
    assert (await shop.result(ID), shop.log) == (Finished(None), [59])
    assert "budget" not in caplog.text


async def test_a_sibling_that_ends_takes_no_time_from_a_step(shop):
    async def backup(run):
        await run.each("copy", shop.work, [50, 0], timeout=HOUR)

    assert (await run_once(shop, backup), shop.log) == (Finished(None), [0, 50])


@pytest.mark.parametrize("minutes", [0, 10, 40])
async def test_a_later_step_keeps_its_budget(shop, minutes, caplog):
    """RUN-STEP-LONG-TIMEOUT"""

    async def report(run):
        await run.step("export", shop.work, minutes, timeout=24 * HOUR)
        await run.step("notify", shop.work, 20)

    await run_once(shop, report)
    assert shop.log[:2] == [minutes, 15]
    assert "with 'notify' in flight. Then the step counts as stuck" in caplog.text


@pytest.mark.parametrize(
    ("options", "minutes"),
    [
        ({"timeout": HOUR, "within": 20 * MINUTE}, 21),  # with one lease
        ({"timeout": HOUR, "within": MINUTE}, 15),
        ({"timeout": 10 * MINUTE}, 15),
        ({"timeout": 20.5 * MINUTE}, 35),
    ],
    ids=["within", "a short within", "a short timeout", "a long timeout"],
)
async def test_when_a_step_that_does_not_stop_is_cut_off(shop, options, minutes):
    """RUN-STEP-LONG-TIMEOUT: the timer of a timeout ignores the manual clock, and never fires."""

    async def backup(run):
        await run.step("copy", shop.work, 50, **options)

    await run_once(shop, backup)
    assert shop.log[0] == minutes
