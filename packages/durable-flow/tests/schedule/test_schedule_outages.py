"""A schedule outlasts an outage of a part of the store."""

import pytest
from shop import HOUR, SECOND, Shop
from workbench import Workbench

from durable_core import Retry
from durable_flow.runtime import start, status
from durable_flow.schedule import _round, schedule

FEW = Retry(first=HOUR, most=HOUR, attempts=2)


async def hourly(**options):
    shop = Shop()

    async def job(run):
        await run.step("note", shop.note, run.workflow)

    await schedule(shop.store, "job", every=HOUR, **options)
    await shop.settle({"job": job}, HOUR)
    shop.log.clear()
    return shop, {"job": job}


def raising(error):
    async def call(*_arguments, **_options) -> bool:
        raise error("the shard refuses")

    return call


@pytest.mark.parametrize("give_up_on", [(), (OSError,)])
@pytest.mark.parametrize("call", ["start", "is_running"])
async def test_a_schedule_continues_soon_after_the_shard_of_its_run_is_back(call, give_up_on):
    """RUN-SCHEDULE-OUTAGE"""
    shop, functions = await hourly(overlap="skip")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(_round, call, raising(ConnectionError))
        for _ in range(5):
            await shop.settle(functions, HOUR, retry=FEW, give_up_on=give_up_on)
    assert "the shard refuses" in (await status(shop.store, "schedule:job")).reason
    assert not shop.log
    await shop.settle(functions, 15 * SECOND)
    assert shop.log


@pytest.mark.slow
@pytest.mark.parametrize("write", ["record", "restart"])
async def test_a_schedule_outlasts_a_store_that_refuses_its_own_writes(write):
    """RUN-SCHEDULE-OUTAGE"""
    shop, runs = Workbench(lease=0.3 * SECOND), []

    async def job(run):
        runs.append(run.workflow)

    await schedule(shop.store, "job", every=HOUR)
    with pytest.MonkeyPatch.context() as patch:
        half = shop.store.checkpointer if write == "record" else shop.store
        patch.setattr(type(half), write, raising(ConnectionError))
        for _ in range(4):
            await shop.settle({"job": job}, HOUR, retry=FEW)
    runs.clear()
    await shop.settle({"job": job}, HOUR)
    assert runs


@pytest.mark.parametrize("delay", [SECOND, None])
async def test_the_policy_of_the_worker_needs_only_again_in(delay):
    class Constant:
        def __init__(self):
            self.delay = delay  # in `Retry`, this name is a method

        def again_in(self, failures, error):
            return self.delay

    shop, functions = await hourly()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(_round, "start", raising(ConnectionError))
        await shop.settle(functions, HOUR, retry=Constant())
    assert "the shard refuses" in (await status(shop.store, "schedule:job")).reason
    await shop.settle(functions, delay or 15 * SECOND)
    assert shop.log


async def test_a_short_delay_still_holds_after_the_last_attempt():
    shop, functions = await hourly()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(_round, "start", raising(ConnectionError))
        await shop.settle(functions, HOUR, retry=Retry(most=SECOND, attempts=1))
    assert not shop.log
    await shop.settle(functions, SECOND)
    assert shop.log


async def test_twin_a_mistake_still_fails_a_schedule(monkeypatch):
    shop, functions = await hourly()
    monkeypatch.setattr(_round, "start", raising(ValueError))
    await shop.settle_rounds(functions, 5, HOUR, retry=FEW)
    assert (await status(shop.store, "schedule:job")).state == "failed"


async def test_twin_the_same_error_still_fails_a_workflow():
    shop = Shop()

    async def job(run):
        await run.step("call", raising(ConnectionError))

    await start(shop.store, "schedule/1")
    await shop.settle_rounds({"schedule": job}, 5, HOUR, retry=FEW)
    assert (await status(shop.store, "schedule/1")).state == "failed"
