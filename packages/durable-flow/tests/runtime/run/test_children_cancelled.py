"""What becomes of the workflows that a body has started, when it is cancelled or ends without
them.
"""

from __future__ import annotations

import asyncio

import pytest

from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import ManualClock
from durable_core import Cancelled, Failed, Finished, GiveUp, StepFailed
from durable_flow.runtime import Run, cancel, result, revive, start, status
from durable_flow.runtime.worker import Worker
from family import BODIES, DAY


async def test_child_that_was_revived_is_cancelled_with_its_parent() -> None:
    """RUN-CHILD: though the parent has on record how it ended before."""
    tries = [GiveUp("the bank is away")]

    async def payment(run: Run) -> str:
        if tries:
            raise tries.pop()
        return await run.awaiting("receipt", str)

    async def order(run: Run) -> str:
        return await run.child("pay", "payment/1", returns=str)

    durable, bodies = MemoryDurable(), {"order": order, "payment": payment}
    await start(durable, "order/1")
    await Worker(durable).settle(bodies)
    await revive(durable, "order/1")
    await Worker(durable).settle(bodies)
    await cancel(durable, "order/1", "enough")
    await Worker(durable).settle(bodies)
    assert [await result(durable, one) for one in ("order/1", "payment/1")] == 2 * [
        Failed("enough", cancelled=True)
    ]


async def test_child_is_cancelled_with_its_parent() -> None:
    """RUN-CHILD: and one that has ended is left alone."""
    durable = MemoryDurable(clock=ManualClock())
    await start(durable, "parent/1")
    await Worker(durable).settle(BODIES)
    await cancel(durable, "parent/1", "enough")
    await Worker(durable).settle(BODIES)
    ends = [
        await result(durable, workflow)
        for workflow in ("parent/1", "child/parent/1 0", "child/parent/1 1")
    ]
    assert ends == [Failed("enough", cancelled=True), Finished(0), Failed("enough", cancelled=True)]


async def test_child_that_is_gone_keeps_nobody_from_being_cancelled() -> None:
    """RUN-CHILD: `durable.delete` tells no parent, so that this one would wait for ever."""
    durable = MemoryDurable()
    await start(durable, "careful/1")
    await Worker(durable).settle(BODIES)
    await durable.delete("broken/1")
    await cancel(durable, "careful/1", "enough")
    await Worker(durable).settle(BODIES)
    assert await result(durable, "careful/1") == Failed("enough", cancelled=True)


async def test_child_that_finishes_all_the_same_gives_its_result_to_a_cancelled_parent() -> None:
    """RUN-CHILD: else nobody would pay back what it charged."""
    charging, charged = asyncio.Event(), asyncio.Event()

    async def charge() -> str:
        charging.set()
        await charged.wait()
        return "receipt"

    async def payment(run: Run) -> str:
        return await run.step("charge", charge)

    async def order(run: Run) -> None:
        receipt = await run.child("pay", "payment/1", returns=str)
        try:
            await run.awaiting("delivered", bool)
        except Cancelled:
            await run.step("refund", refund, receipt)
            raise

    refunded: list[str] = []

    async def refund(receipt: str) -> None:
        refunded.append(receipt)

    durable = MemoryDurable()
    async with Worker(durable).running({"order": order, "payment": payment}):
        await start(durable, "order/1")
        await charging.wait()
        await cancel(durable, "order/1", "enough")
        while "cancel:" not in await durable.checkpointer.load("payment/1"):  # noqa: ASYNC110
            await asyncio.sleep(0.001)
        charged.set()
        assert await result(durable, "order/1", wait=DAY) == Failed("enough", cancelled=True)
    assert refunded == ["receipt"]


async def test_child_that_nobody_waits_for_is_cancelled_at_the_end() -> None:
    """RUN-CHILD: a task group that broke off has left it.

    Until then nobody can answer in its place.
    """
    durable = MemoryDurable(clock=ManualClock())

    async def order(run: Run) -> str:
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(run.child("call", "child/1", 1, returns=int))
                await run.awaiting("sold out", bool)
                raise LookupError
        except* LookupError:
            pass
        return "sold out"

    await start(durable, "order/1")
    await Worker(durable).settle({"order": order, **BODIES})
    found = await status(durable, "order/1")
    assert found is not None
    assert {(wait.kind, wait.key) for wait in found.waiting} == {
        ("child", "call"),
        ("value", "sold out"),
    }
    await durable.arrive("order/1", "sold out", True)
    await Worker(durable).settle({"order": order, **BODIES})
    assert await result(durable, "order/1") == Finished("sold out")
    assert await result(durable, "child/1") == Failed(
        "the workflow that started it has ended", cancelled=True
    )


async def test_child_that_was_cancelled_before_its_parent_stays_a_step_that_failed() -> None:
    """RUN-CHILD: on every pass, or what the body did since would be nobody's."""
    durable, done = MemoryDurable(clock=ManualClock()), list[str]()

    async def note(what: str) -> None:
        done.append(what)

    async def order(run: Run) -> None:
        try:
            await run.child("pay", "broken/1", returns=str)
        except StepFailed as failed:
            await run.step("pay by hand", note, failed.kind)
        try:
            await run.awaiting("delivered", bool)
        except Cancelled:
            await run.step("refund", note, "refunded")

    await start(durable, "order/1")
    for one in ("broken/1", "order/1"):
        await Worker(durable).settle({"order": order, **BODIES})
        await cancel(durable, one)
    await Worker(durable).settle({"order": order, **BODIES})
    assert done == ["Cancelled", "refunded"]


async def test_child_is_cancelled_though_nobody_recorded_that_it_was_started() -> None:
    """RUN-CHILD: the worker of its parent died in between."""
    durable = MemoryDurable()
    await start(durable, "careful/1")
    await durable.checkpointer.supply("broken/1", "parent:", ["careful/1", "it"])
    await start(durable, "broken/1")
    await cancel(durable, "careful/1", "enough")
    await Worker(durable).settle(BODIES)
    assert [await result(durable, one) for one in ("careful/1", "broken/1")] == 2 * [
        Failed("enough", cancelled=True)
    ]


async def test_child_of_somebody_else_is_left_alone_by_a_cancellation() -> None:
    """RUN-CHILD: though a call names it."""
    durable = MemoryDurable()
    await start(durable, "careful/1")
    await start(durable, "broken/1")
    await cancel(durable, "careful/1", "enough")
    await Worker(durable).settle(BODIES)
    assert await result(durable, "broken/1") is None


async def test_child_can_be_waited_for_after_the_cancellation() -> None:
    """RUN-CHILD: a parent that wants its child to clean up first asks for it again."""

    async def patient(run: Run) -> None:
        try:
            await run.child("it", "broken/1", returns=str)
        except Cancelled:
            with pytest.raises(StepFailed, match="Cancelled: enough"):
                await run.child("it", "broken/1", returns=str)
            raise

    durable = MemoryDurable()
    await start(durable, "patient/1")
    await Worker(durable).settle(BODIES | {"patient": patient})
    await cancel(durable, "patient/1", "enough")
    await Worker(durable).settle(BODIES | {"patient": patient})
    assert await result(durable, "patient/1") == Failed("enough", cancelled=True)
