"""Workflows that are cancelled: told once, cleaned up, and the same on every pass."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from datetime import timedelta

import pytest
from orders import ORDER, Orders, cancel_and_work
from workbench import Workbench

from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import ManualClock, crash_everywhere
from durable_core import Cancelled, Failed, Finished, SizeLimits, Sleeping, set_limits
from durable_core.errors import NotAsked, OutcomeUnknown
from durable_flow.runtime import Run, cancel, result, start
from durable_flow.runtime.worker import Worker
from probe import Probe

DAY = timedelta(days=1)
CANCELLED = Failed("enough", cancelled=True)


class Shop(Workbench):
    """Effects that leave a line, on a store whose clock moves by hand."""

    def __init__(self) -> None:
        super().__init__()
        self.ran: list[str] = []
        self.body: Callable[[Run], Awaitable[object]] = self.order

    async def act(self, name: str) -> str:
        self.ran.append(name)
        await asyncio.sleep(0)
        return name

    async def order(self, run: Run) -> str:
        charged = await run.step("charge", self.act, "charge")
        try:
            await run.awaiting("shipped", bool)
        except Cancelled:
            await run.step("refund", self.act, "refund " + charged)
            await run.sleep("bank holiday", DAY)
            await run.step("mail", self.act, "mail")
            raise
        return "shipped"

    async def run(self, *days: object) -> None:
        """Work, and again a day later for each argument."""
        await self.settle({"order": self.body})
        for _ in days:
            await self.settle({"order": self.body}, after=DAY)


async def test_cancel_lets_the_body_clean_up_and_end() -> None:
    """RUN-CANCEL: with steps and sleeps, over several passes; each runs once."""
    shop = Shop()
    await start(shop.store, "order/42")
    await shop.run()
    await cancel(shop.store, "order/42", "changed my mind")
    await shop.run()
    await shop.store.arrive("order/42", "shipped", True)  # which comes too late
    assert await result(shop.store, "order/42", str) is None
    await shop.run("tomorrow")
    assert await result(shop.store, "order/42", str) == Failed("changed my mind", cancelled=True)
    assert shop.ran == ["charge", "refund charge", "mail"]


@pytest.mark.parametrize("went_on", [False, True])
async def test_cancel_reaches_a_body_that_cannot_read_its_answer(
    went_on: bool, caplog: pytest.LogCaptureFixture
) -> None:
    """RUN-CANCEL: unless another version has read it and gone on: only that one knows what there is
    to undo.
    """
    shop = Shop()
    await start(shop.store, "order/42")
    await shop.store.arrive("order/42", "shipped", {"typed": "wrongly"})
    await shop.run()
    assert "An answer cannot be changed" in caplog.text
    if went_on:
        await shop.store.checkpointer.supply("order/42", "invoice", "sent")
    await cancel(shop.store, "order/42", "stuck")
    await shop.run("tomorrow", "the day after")
    assert await result(shop.store, "order/42", str) == (
        None if went_on else Failed("stuck", cancelled=True)
    )
    assert shop.ran == (["charge"] if went_on else ["charge", "refund charge", "mail"])


async def test_cancel_is_refused_where_nothing_is_left_to_cancel() -> None:
    """RUN-CANCEL: an unknown id does not become a workflow, and a finished one stays what it is."""
    shop = Shop()
    with pytest.raises(NotAsked, match="'order/1' cannot be cancelled: there is none"):
        await cancel(shop.store, "order/1")
    await start(shop.store, "order/1")
    await shop.store.arrive("order/1", "shipped", True)
    await shop.run()
    with pytest.raises(NotAsked, match="its state is finished"):
        await cancel(shop.store, "order/1")
    assert await result(shop.store, "order/1", str) == Finished("shipped")


async def test_cancel_before_the_first_pass_begins_nothing() -> None:
    """RUN-CANCEL: the body is told at its first call."""
    shop = Shop()
    await start(shop.store, "order/1")
    await cancel(shop.store, "order/1", "at once")
    await shop.run()
    assert (await result(shop.store, "order/1"), shop.ran) == (
        Failed("at once", cancelled=True),
        [],
    )


async def test_cancel_of_a_workflow_whose_input_cannot_be_read() -> None:
    """RUN-CANCEL: it would be tried again for ever, and nothing has happened that could be taken
    back.
    """

    async def reading(run: Run) -> int:
        return await run.input(int)

    durable = MemoryDurable(clock=ManualClock())
    await start(durable, "reading/1", "one")
    await Worker(durable).settle(reading)
    await cancel(durable, "reading/1", "a mistake")
    await Worker(durable).settle(reading)
    assert await result(durable, "reading/1") == Failed("a mistake", cancelled=True)


async def test_cancel_can_be_declined() -> None:
    """RUN-CANCEL: a body that catches it and returns has finished; what it does in between runs as
    usual.
    """
    shop = Shop()

    async def stubborn(run: Run) -> str:
        try:
            await run.awaiting("approved", bool)
        except Cancelled as cancelled:
            await run.sleep("think", DAY)
            approved = await run.awaiting("approved", bool)
            return await run.step("excuse", shop.act, ", ".join((cancelled.reason, str(approved))))
        return "approved"

    shop.body = stubborn
    await start(shop.store, "order/1")
    await shop.run()
    await cancel(shop.store, "order/1", "no")
    await shop.run("later")
    await shop.store.arrive("order/1", "approved", True)
    await shop.run()
    assert await result(shop.store, "order/1", str) == Finished("no, True")


async def test_cancel_tells_one_branch_and_the_others_begin_nothing() -> None:
    """RUN-CANCEL: what is at work ends first, and counts in the clean-up."""
    shop, release = Shop(), asyncio.Event()
    done: list[str] = []

    async def slow() -> str:
        await release.wait()
        shop.clock.advance(timedelta(seconds=5))
        return await shop.act("slow")

    async def order(run: Run) -> str:
        done.clear()

        async def working() -> None:
            done.append(await run.step("slow", slow))
            done.append(await run.step("next", shop.act, "next"))

        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(run.awaiting("shipped", bool))
                group.create_task(working())
        except* Cancelled:
            await run.step("undo", shop.act, f"undo {' '.join(done)}")
            raise
        return "shipped"

    shop.body = order
    await start(shop.store, "order/1")
    worker = asyncio.create_task(shop.run())
    async with asyncio.timeout(30):
        while not (await shop.store.workflows())[0].worker:  # noqa: ASYNC110
            await asyncio.sleep(0)
        await cancel(shop.store, "order/1")
        release.set()
        await worker
    assert await result(shop.store, "order/1", str) == Failed("", cancelled=True)
    assert shop.ran == ["slow", "undo slow"]


async def test_cancel_is_noticed_by_a_long_pass() -> None:
    """RUN-CANCEL: at its next call, once a twentieth of the window is over."""
    shop = Shop()

    async def order(run: Run) -> None:
        for number in range(100):
            await run.step(f"{number}", long, number)

    async def long(number: int) -> None:
        shop.ran.append(str(number))
        shop.clock.advance(timedelta(seconds=2))
        if number == 1:
            await cancel(shop.store, "order/1", "enough")

    shop.body = order
    await start(shop.store, "order/1")
    await shop.run()
    assert await result(shop.store, "order/1") == Failed("enough", cancelled=True)
    assert len(shop.ran) < 5


async def test_cancel_ends_all_steps_of_each_at_once() -> None:
    """RUN-CANCEL: it comes as one exception, and none of the others begins."""
    shop = Shop()

    async def slow(name: str) -> str:
        shop.clock.advance(timedelta(seconds=5))
        if name == "b":
            await cancel(shop.store, "order/1", "enough")
        return await shop.act(name)

    async def order(run: Run) -> None:
        try:
            await run.each("page", slow, ["a", "b", "c", "d"], at_once=1)
        except Cancelled:
            await run.step("swept", shop.act, "swept")
            raise

    shop.body = order
    await start(shop.store, "order/1")
    await shop.run()
    assert await result(shop.store, "order/1") == Failed("enough", cancelled=True)
    assert shop.ran in (["a", "b", "swept"], ["a", "b", "c", "swept"])


@pytest.mark.slow
async def test_cancel_after_every_record_and_crash_after_every_later_one() -> None:
    """RUN-CANCEL: `crash_everywhere` does that, and accuses no correct body."""
    shop = Shop()

    async def order(run: Run) -> str:
        charged = await run.step("charge", shop.act, "charge")
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(run.awaiting("approved", bool))
                group.create_task(run.step("prepare", shop.act, "prepare"))
                group.create_task(run.sleep("a while", DAY))
            await run.each("page", shop.act, ["a", "b", "c"], at_once=2)
        except* Cancelled:
            await run.step("refund", shop.act, "refund " + charged)
            await run.sleep("bank holiday", DAY)
            await run.step("mail", shop.act, "mail")
            raise
        return "shipped"

    survived = await crash_everywhere(order, {"approved": True})
    assert survived.value == "shipped"
    assert shop.ran.count("mail") == shop.ran.count("refund charge") >= 5


async def test_cancel_shows_a_clean_up_that_is_not_the_same_on_every_pass() -> None:
    """RUN-CANCEL: here it depends on a variable that a crash forgets."""
    passes: list[None] = []

    async def order(run: Run) -> None:
        try:
            await run.awaiting("approved", bool)
        except Cancelled:
            passes.append(None)
            await run.step("one" if len(passes) % 2 else "other", nothing)
            await run.step("end", nothing)
            raise

    async def nothing() -> None:
        pass

    with pytest.raises(
        AssertionError, match="cancelled just after 'input', and crashed just after"
    ):
        await crash_everywhere(order, {"approved": True}, ignore=[passes])


async def test_cancel_is_no_complaint_of_the_event_loop(probe: Probe) -> None:
    """RUN-CANCEL: also when it is told in a task that nobody awaits."""

    async def order(run: Run) -> bool:
        probe.leave(run.awaiting("approved", bool))
        await asyncio.sleep(0)
        return await run.awaiting("shipped", bool)

    await probe.supply_now("cancel:", "enough")
    assert isinstance(await probe.advance(order), Sleeping)
    with pytest.raises(Cancelled, match="at 'shipped'"):
        await probe.advance(order)


async def test_cancel_does_not_hide_that_the_end_of_a_step_is_unknown() -> None:
    """RUN-CANCEL: a worker died inside a charge.

    A body that took it for cancelled would not give the money back.
    """
    durable = MemoryDurable()

    async def charge() -> str:
        raise AssertionError("it may have run before")

    async def order(run: Run) -> str:
        try:
            return await run.step("charge", charge, at_most_once=True)
        except OutcomeUnknown:
            return await run.awaiting("what the bank says", str)

    await start(durable, "order/1")
    await durable.checkpointer.supply("order/1", "start:charge", 1)
    await cancel(durable, "order/1", "changed my mind")
    seen: list[str] = []

    async def watched(run: Run) -> str:
        try:
            return await order(run)
        except Cancelled as cancelled:
            seen.append(cancelled.key)
            raise

    await Worker(durable).settle({"order": watched})
    assert seen == ["what the bank says"]
    assert await result(durable, "order/1") == Failed("changed my mind", cancelled=True)


async def test_cancel_reaches_a_step_inside_an_asyncio_timeout() -> None:
    """RUN-CANCEL, RUN-SUSPEND-TIMED: the step is no wait of the body, so the cleanup runs."""
    shop = Shop()

    async def order(run: Run) -> None:
        await run.step("charge", shop.act, "charge")
        try:
            await run.sleep("pack", DAY)
            async with asyncio.timeout(3600):
                await run.step("ship", shop.act, "ship")
        except Cancelled:
            await run.step("refund", shop.act, "refund")
            raise

    shop.body = order
    await start(shop.store, "order/42")
    await shop.run()
    shop.clock.advance(DAY)
    await cancel(shop.store, "order/42")
    await shop.run()
    assert await result(shop.store, "order/42") == Failed("", cancelled=True)
    assert shop.ran == ["charge", "refund"]


@pytest.fixture
def shop():
    return Orders()


async def test_a_running_step_function_still_makes_its_own_calls(shop):
    """RUN-CANCEL"""

    async def order(run: Run):
        async def pack() -> None:
            await cancel(shop.store, ORDER, "enough")
            shop.clock.advance(timedelta(seconds=10))  # so the next call looks for that
            await shop.step(run, "label")

        await run.step("pack", pack)
        await shop.step(run, "ship")

    assert await shop.run(order) == CANCELLED
    assert shop.done == ["label"]


async def test_a_history_at_its_limit_still_takes_a_cleanup(shop):
    """RUN-SIZE"""

    async def order(run: Run):
        await shop.step(run, "charge")
        try:
            await run.awaiting("shipped", bool)
        except Cancelled:
            await shop.step(run, "refund")
            raise

    await shop.run(order)
    set_limits(shop.store, SizeLimits(records=len(await shop.records())))
    assert await cancel_and_work(shop, order) == CANCELLED
    assert shop.done == ["charge", "refund"]
