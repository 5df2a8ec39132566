"""`crash_everywhere` and `fork` know what a saga does."""

import asyncio

import pytest
from saga_shop import Shop
from timed_family import ONCE, ORDER
from timed_world import in_virtual_time

from durable_conformance.testing import crash_everywhere
from durable_core import DurableError, Failed, Finished, GiveUp, Retry
from durable_flow.fork import fork
from durable_flow.runtime import signal
from durable_flow.saga import Saga, Undone


async def work() -> None: ...


async def fail(kind) -> None:
    raise kind("no carrier")


def order_of(deliver, *refund):
    async def order(run) -> bool:
        try:
            async with Saga(run) as saga:
                saga.undo("refund", *(refund or [work]))
                await run.step("charge", work, retry=Retry())
                await deliver(run)
        except Undone:
            await run.step("apologize", work)
            return False
        return True

    return order


def failing(run, kind=ConnectionError):
    return run.step("ship", fail, kind, returns=type(None), retry=ONCE)


DELIVERIES = {
    "ships": lambda run: run.step("ship", work),
    "fails": failing,
    "gives up": lambda run: failing(run, GiveUp),
    "branches": lambda run: asyncio.gather(run.awaiting("packed", bool), failing(run)),
    "child": lambda run: run.child("send", "parcel/1", returns=object),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", DELIVERIES)
async def test_a_saga_survives_a_crash_test(name):
    def check(ended):
        assert set(ended.steps) <= {"charge", "ship", "undo: refund", "apologize"}
        assert ("undo: refund" in ended.steps) == (ended.result != Finished(True))

    answers = {"send": Failed("no carrier")} if name == "child" else {}
    survived = await crash_everywhere(
        order_of(DELIVERIES[name]), answers, check=check, raise_once=True, fail_on_io=True
    )
    assert survived.value == (name == "ships")


@pytest.mark.parametrize("name", ["ships", "fails"])
async def test_an_undo_that_always_fails_ends_the_crash_test(name):
    with pytest.raises(DurableError, match=r"'undo: refund' .* failed 20 times: KeyError"):
        await crash_everywhere(order_of(DELIVERIES[name], fail, KeyError))


@in_virtual_time
async def test_a_fork_before_a_wait_in_a_completed_block_can_undo_that_block():
    shop = Shop()
    shop.durations["report"] = 10  # precedes the wait, and is recorded after the block

    async def purchase(run):
        async with shop.paid(run):
            await run.awaiting("packed", bool)
            await shop.step(run, "ship")
        await shop.step(run, "mail")

    @shop.define
    async def order(run):
        await asyncio.gather(shop.step(run, "report"), purchase(run))

    async with shop.worker():
        await shop.start(wait=1)
        await shop.store.arrive(ORDER, "packed", True)
        assert await shop.after(30) == Finished(None)
        shop.down.add("ship")
        await fork(shop.store, ORDER, "order/2", before="packed")
        await signal(shop.store, "order/2", "packed", True)
        await shop.after(30)
    assert shop.done == ["charge", "ship", "mail", "report", "refund"]
