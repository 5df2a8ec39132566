"""A worker that dies just after a retry does not use it up, and no crash counts as a retry."""

from itertools import count

import pytest
from killing import World
from orders import HOUR, ORDER
from shipments import ONCE, SHIPMENT, Shipments

from durable_core import Failed, Finished
from durable_flow import BlockingClient
from durable_flow.runtime import result, revive, start

DONE = Finished(None)
SHAPES = ["child", "counted child", "counted step", "caught exception"]


@pytest.fixture
def shop(monkeypatch):
    return Shipments(monkeypatch)


def functions_of(shop, shape):
    async def catching(run):
        try:
            await shop.step(run, "ship")
        except ConnectionError:
            await run.tag("mark", {"state": "failed"})
            raise

    return {
        "child": {"order": shop.order, "shipment": shop.ship},
        "counted child": {"order": shop.order, "shipment": shop.ship_counted},
        "counted step": {"order": shop.ship_counted},
        "caught exception": {"order": catching},
    }[shape]


@pytest.mark.parametrize("shape", SHAPES)
async def test_a_crash_before_the_first_record_does_not_use_up_a_retry(shop, shape):
    """RUN-RETRY-CRASH"""
    shop.functions = functions_of(shop, shape)
    await shop.fail()
    failed = SHIPMENT if "child" in shape else ORDER
    await revive(shop.store, failed, force=failed == SHIPMENT)
    await shop.crash_on_delivery()
    await shop.settle(HOUR)
    assert (await result(shop.store, failed), shop.tried["ship"]) == (DONE, 2)


@pytest.mark.slow
@pytest.mark.parametrize("shape", SHAPES)
async def test_no_crash_loses_a_retry_or_makes_it_count_twice(shop, shape):
    """RUN-RETRY-CRASH"""
    functions = functions_of(shop, shape)
    for writes in count():
        shop.outages["ship"], shop.tried["ship"] = 100, 0
        with pytest.MonkeyPatch.context() as patch:
            world = World(patch)
            await start(world.store, ORDER)
            assert isinstance(await world.settle(functions, ORDER), Failed)
            await revive(world.store, ORDER)
            has_died = await world.run_worker(functions, writes)
            ended = await world.settle(functions, ORDER)
        assert isinstance(ended, Failed)
        if "counted" not in shape:
            assert shop.tried["ship"] >= 2
        elif "AttemptLost" in ended.reason:  # the worker may have died just before the step
            assert shop.tried["ship"] <= 2
        else:
            assert shop.tried["ship"] == 2
        if not has_died:
            return


async def test_only_a_retry_runs_a_step_whose_exception_is_recorded(shop):
    """RUN-CAUGHT-FINAL: the worker dies before the store has the failure."""
    shop.functions = functions_of(shop, "caught exception")
    await start(shop.store, ORDER)
    shop.around("fail", ORDER, before=shop.lose_claim)
    assert await shop.settle() is None
    assert isinstance(await shop.settle(HOUR), Failed)
    assert shop.tried["ship"] == 1
    assert await shop.revive(ORDER) == DONE


async def test_a_slow_request_does_not_repeat_a_counted_step_after_a_crash(shop):
    """RUN-RETRY-CRASH: the request is for the first failure, and comes during the second."""
    shop.functions["order"] = shop.ship_counted
    shop.outages["ship"] = 2
    await shop.fail()

    async def retry_and_fail_without_telling_the_store():
        await revive(shop.store, ORDER)
        shop.around("fail", ORDER, before=shop.lose_claim)
        await shop.settle()

    shop.around("arrive", ORDER, before=retry_and_fail_without_telling_the_store)
    await revive(shop.store, ORDER)
    assert isinstance(await shop.settle(HOUR), Failed)
    assert shop.tried["ship"] == 2


async def test_a_crash_does_not_use_up_the_retry_of_a_job_with_a_failure_handler(shop):
    """RUN-RETRY-CRASH"""
    client = BlockingClient("sqlite:///never-opened.db")

    async def alert() -> None:
        shop.apply("alert")

    @client.job(name="order", on_failure=alert, retry=ONCE)
    async def order() -> None:
        shop.apply("ship")

    shop.functions = [order]
    await order.workflow.start(shop.store, 1, {})
    assert isinstance(await shop.settle(), Failed)
    await revive(shop.store, ORDER)
    await shop.crash_on_delivery()
    assert await shop.settle(HOUR) == DONE
    assert shop.done == ["alert", "ship"]
