"""The workflow gets no exception of `transact` while its commit can still land."""

import asyncio
from contextlib import suppress
from datetime import timedelta

import pytest
from workbench import Workbench

from durable_core import Failed, Finished, Retry
from durable_core.errors import DurableError, Fenced
from durable_flow.runtime import start
from durable_flow.runtime.execution import resume

HOUR = timedelta(hours=1)


class Shop(Workbench):
    """A store whose next commits stay on their way until `deliver`."""

    def __init__(self):
        super().__init__()
        self.done = []
        self.passes = 0
        self.is_sent = asyncio.Event()
        self.flying = []

    def hold_commits(self, count=1, *, error=ConnectionError, runs_function=True):
        """Without an error, the store waits for the answer until it is cancelled."""
        checkpointer = self.store.checkpointer
        real = checkpointer.transact

        async def transact(holder, key, effect):
            if len(self.flying) == count:
                return await real(holder, key, effect)
            value = effect({}) if runs_function else None
            landing = (lambda _: value) if runs_function else effect
            self.flying.append(lambda: real(holder, key, landing))
            self.is_sent.set()
            if error is None:
                await asyncio.Event().wait()
            raise error

        checkpointer.transact = transact

    async def deliver(self):
        for commit in self.flying:
            with suppress(Fenced):
                await commit()

    async def refund(self) -> None:
        await self.deliver()
        self.done.append("refund")

    async def book(self, run):
        return await run.transact("book", lambda _: "booked", str)

    async def order(self, run):
        self.passes += 1
        try:
            return await self.book(run)
        except ConnectionError:
            await run.step("refund", self.refund)
            return "refunded"

    async def ending(self, function, **options):
        await start(self.store, "order/1")
        await self.settle_rounds({"order": function, "book": self.book}, 5, HOUR, **options)
        return await self.result("order/1")

    async def is_booked(self, workflow="order/1"):
        return "book" in await self.store.checkpointer.load(workflow)


@pytest.fixture
def shop():
    return Shop()


@pytest.mark.parametrize("runs_function", [True, False])
async def test_a_commit_does_not_land_after_its_refund(shop, runs_function):
    """RUN-TRANSACT-DECIDED"""
    shop.hold_commits(runs_function=runs_function)
    assert await shop.ending(shop.order, retry=Retry(attempts=1)) == Finished("refunded")
    assert (shop.done, await shop.is_booked()) == (["refund"], False)


async def test_a_commit_that_lands_before_the_next_claim_counts(shop):
    async def order(run):
        try:
            return await shop.order(run)
        finally:
            await shop.deliver()

    shop.hold_commits()
    assert await shop.ending(order) == Finished("booked")
    assert not shop.done


async def test_a_cancellation_waits_for_the_decision_too(shop):
    async def order(run):
        booking = asyncio.create_task(shop.book(run))
        await run.step("wait", shop.is_sent.wait, returns=bool)
        booking.cancel()
        with suppress(asyncio.CancelledError, TimeoutError):
            await booking
        await run.step("refund", shop.refund)

    shop.hold_commits(error=None)
    assert await shop.ending(order) == Finished(None)
    assert (shop.done, await shop.is_booked()) == (["refund"], False)


async def test_a_child_does_not_fail_before_the_decision(shop):
    async def order(run):
        with suppress(DurableError):
            await run.child("book", "book/1", None, returns=str)
        await run.step("refund", shop.refund)

    shop.hold_commits()
    assert await shop.ending(order, retry=Retry(attempts=1)) == Finished(None)
    assert (shop.done, await shop.is_booked("book/1")) == (["refund"], False)


async def test_each_unanswered_commit_is_one_attempt_of_the_workflow(shop):
    """RUN-TRANSACT-DECIDED"""
    shop.hold_commits(100)
    ended = await shop.ending(shop.book, retry=Retry(attempts=3))
    assert isinstance(ended, Failed)
    assert ended.reason.startswith("ConnectionError")
    assert len(shop.flying) == 3


async def test_a_loop_that_repeats_the_call_goes_on(shop):
    async def order(run):
        while True:
            with suppress(ConnectionError):
                return await shop.book(run)

    shop.hold_commits(2)
    assert await shop.ending(order) == Finished("booked")


async def test_a_step_beside_it_that_runs_at_most_once_is_not_cut_off(shop):
    has_begun = asyncio.Event()

    async def pay() -> str:
        has_begun.set()
        await shop.is_sent.wait()
        await asyncio.sleep(0.05)
        return "paid"

    async def book(run):
        await run.step("wait", has_begun.wait, returns=bool)
        return await shop.order(run)

    async def order(run):
        return await asyncio.gather(run.step("pay", pay, at_most_once=True), book(run))

    shop.hold_commits()
    assert await shop.ending(order) == Finished(["paid", "refunded"])


async def test_resume_needs_a_new_claim(shop):
    shop.hold_commits()
    checkpointer = shop.store.checkpointer
    holder = await checkpointer.claim("order/1", HOUR, HOUR)
    for _ in range(2):
        with pytest.raises(DurableError, match=r"'book' .* claim the workflow again"):
            await resume(checkpointer, holder, shop.order)
    await checkpointer.release(holder)
    await resume(checkpointer, await checkpointer.claim("order/1", HOUR, HOUR), shop.order)
    assert (shop.done, await shop.is_booked()) == (["refund"], False)


async def test_twin_the_error_of_an_answered_commit_is_raised_immediately(shop):
    refused = ConnectionError()
    vars(refused)["durable_decided"] = True
    shop.hold_commits(error=refused)
    assert await shop.ending(shop.order) == Finished("refunded")
    assert shop.passes == 1


async def test_twin_the_error_of_the_function_is_raised_immediately(shop):
    def fail(_):
        raise ConnectionError

    shop.hold_commits()
    shop.book = lambda run: run.transact("book", fail, str)
    assert await shop.ending(shop.order) == Finished("refunded")
    assert shop.passes == 1
