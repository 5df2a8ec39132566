"""Workflows that write to each other, with steps that give a new result each time."""

import asyncio
import itertools
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timedelta

import durable_flow.runtime
from durable_conformance.memory import MemoryDurable
from durable_core import keys
from durable_flow import (
    BlockingClient,
    CurrentRequest,
    Failed,
    Finished,
    GiveUp,
    Retry,
    Run,
    Saga,
    StepFailed,
    Undone,
    current_request,
    current_store,
    entity,
    result_of,
    workflow,
)
from durable_flow.runtime import Worker, result
from durable_flow.schedule import schedule, trigger

ONCE = Retry(attempts=1)


class Story:
    """`begin` and the worker's first rest come before the failover, and `go_on` leads into it."""

    def __init__(self):
        self._numbers = itertools.count(1)
        self.functions = []

    async def draw(self) -> int:
        return next(self._numbers)

    async def refuse_first(self) -> int:
        if (number := next(self._numbers)) == 1:
            raise GiveUp("sold out")
        return number

    async def begin(self, store):
        pass

    async def go_on(self, store):
        await durable_flow.runtime.start(store, "order/1", None)

    async def is_over(self, store):
        return all([await result(store, one) for one in await ids(store)])


async def play(story):
    """Plays a story on the memory store, without a failover."""
    store = MemoryDurable()
    for act in story.begin, story.go_on:
        await act(store)
        await Worker(store).settle(story.functions)
    await story.check(store)


async def ids(store, prefix=""):
    return [listed.workflow for listed in await store.workflows(prefix=prefix)]


@workflow(name="shipment")
async def endless_shipment(run: Run) -> None:
    await run.awaiting("never", bool)


class ChildResult(Story):
    """A parent has its child's result, and the child is not lost."""

    def __init__(self):
        super().__init__()

        @workflow
        async def shipment(run: Run) -> int:
            return await run.step("ship", self.ship)

        @workflow
        async def order(run: Run) -> int | None:
            with suppress(StepFailed):
                return await run.child("ship", shipment, 1)
            return None

        self.functions = [order, shipment]

    async def ship(self) -> int:
        return await self.draw()

    async def check(self, store):
        child = await result(store, "shipment/1")
        expected = child if isinstance(child, Finished) else Finished(None)
        assert await result(store, "order/1") == expected


class ChildFailure(ChildResult):
    async def ship(self) -> int:
        return await self.refuse_first()


class EndedParent(Story):
    """The child of a parent that has ended is cancelled."""

    def __init__(self):
        super().__init__()

        @workflow
        async def order(run: Run) -> None:
            await self.order(run)

        self.functions = [order, endless_shipment]

    async def order(self, run):
        shipping = asyncio.create_task(run.child("ship", endless_shipment, 1))
        await run.awaiting("refused", bool)
        shipping.cancel()

    async def begin(self, store):
        await durable_flow.runtime.start(store, "order/1", None)

    async def go_on(self, store):
        await durable_flow.runtime.signal(store, "order/1", "refused", True)

    async def check(self, store):
        assert (await result(store, "shipment/1")).cancelled


class CancelledParent(EndedParent):
    async def go_on(self, store):
        await durable_flow.runtime.cancel(store, "order/1", "no longer wanted")


class DroppedChild(EndedParent):
    """The parent drops the call, and lives on."""

    async def order(self, run):
        shipping = asyncio.create_task(run.child("ship", endless_shipment, 1, cancellable=True))
        await run.awaiting("refused", bool)
        shipping.cancel()
        await run.step("apologize", self.draw)
        await run.awaiting("never", bool)

    async def is_over(self, store):
        return await result(store, "shipment/1") is not None


class UndoneSaga(EndedParent):
    """A saga stops its child before it undoes, and the workflow lives on."""

    async def order(self, run):
        async def refuse():
            await run.awaiting("refused", bool)
            raise GiveUp("refused")

        with suppress(Undone):
            async with Saga(run) as saga:
                saga.undo("refund", self.draw)
                await asyncio.gather(run.child("ship", endless_shipment, 1), refuse())
        await run.awaiting("never", bool)

    async def is_over(self, store):
        return await result(store, "shipment/1") is not None


class ReplacedChild(Story):
    """The child of a parent that was deleted and started again has new idempotency keys."""

    def __init__(self):
        super().__init__()

        @workflow
        async def shipment(run: Run, is_first: bool) -> None:
            if is_first:
                await run.awaiting("never", bool)

        @workflow
        async def order(run: Run, is_first: bool) -> None:
            await run.child("ship", shipment, 1, is_first)

        self.functions = [order, shipment]

    async def begin(self, store):
        await durable_flow.runtime.start(store, "order/1", True)
        await Worker(store).settle(self.functions)
        await durable_flow.runtime.delete(store, "order/1")

    async def go_on(self, store):
        await durable_flow.runtime.start(store, "order/1", False)

    async def check(self, store):
        assert await result(store, "order/1") == Finished(None)
        assert keys.LIFE in await store.checkpointer.load("shipment/1")  # which is part of them


class Waiter(Story):
    """A waiter gets the end that the store keeps. If the notice is lost, it looks later."""

    def __init__(self):
        super().__init__()

        @workflow
        async def stock(run: Run) -> int:
            await run.awaiting("go", bool)
            return await run.step("count", self.count)

        @workflow
        async def order(run: Run) -> int | None:
            ended = await result_of(run, "counted", stock, 1)
            return ended.value if isinstance(ended, Finished) else None

        self.functions = [order, stock]

    async def count(self) -> int:
        return await self.draw()

    async def begin(self, store):
        await durable_flow.runtime.start(store, "stock/1", None)
        await durable_flow.runtime.start(store, "order/1", None)

    async def go_on(self, store):
        await durable_flow.runtime.signal(store, "stock/1", "go", True)

    async def is_over(self, store):
        states = {listed.state for listed in await store.workflows()}
        return await result(store, "stock/1") and states.isdisjoint({"due", "running"})

    async def check(self, store):
        ended = await result(store, "stock/1")
        expected = ended if isinstance(ended, Finished) else Finished(None)
        assert await result(store, "order/1") in (expected, None)


class WaiterOfFailure(Waiter):
    async def count(self) -> int:
        return await self.refuse_first()


class FailureHandler(Story):
    """A handler runs if the job has failed, and only then."""

    def __init__(self):
        super().__init__()

        async def refund(failed) -> None:
            pass

        @BlockingClient("memory://").job(name="ship", retry=ONCE, on_failure=refund)
        async def ship() -> int:
            return await self.refuse_first()

        self.functions = [ship.workflow]

    async def go_on(self, store):
        await self.functions[0].start(store, 1, {})

    async def check(self, store):
        has_failed = isinstance(await result(store, "ship/1"), Failed)
        assert len(await ids(store, "ship:on_failure/")) == has_failed


class ScheduledRun(Story):
    """The run that a schedule has recorded exists."""

    def __init__(self):
        super().__init__()

        @workflow
        async def billing(run: Run, due: datetime) -> None:
            await run.awaiting("never", bool)

        self.functions = [billing]

    async def begin(self, store):
        await schedule(store, self.functions[0], "@yearly", missed="last", overlap="cancel")

    async def go_on(self, store):
        await trigger(store, self.functions[0])

    async def is_over(self, store):
        return bool(await ids(store, "billing/"))

    async def check(self, store):
        assert len(await ids(store, "billing/")) == 1


class ReplacedRun(ScheduledRun):
    """The run that a schedule replaces is cancelled."""

    async def begin(self, store):
        await super().begin(store)
        await trigger(store, self.functions[0])

    async def is_over(self, store):
        return await result(store, min(await ids(store, "billing/"))) is not None

    async def check(self, store):
        assert (await result(store, min(await ids(store, "billing/")))).cancelled


@dataclass
class Wallet:
    cents: int = 0


class Transfer(Story):
    """A key's state, its request and its call of `then` agree on the amount."""

    def __init__(self):
        super().__init__()

        @entity
        async def wallet(run: Run, cents: int | None, state: Wallet) -> int:
            if cents is None:
                cents = -await run.step("draw", self.draw)
                current_request(run).then(wallet, "bob", -cents)
            state.cents += cents
            return cents

        self.functions = [wallet]

    async def go_on(self, store):
        await self.functions[0].send(store, "ann", None, once="pay")

    async def is_over(self, store):
        listed = await store.workflows()
        return len(listed) == 4 and {one.state for one in listed} <= {"finished", "waiting"}

    async def check(self, store):
        (wallet,) = self.functions
        paid = await wallet.ask(store, "ann", None, once="pay", timeout=timedelta(minutes=1))
        assert await wallet.state(store, "ann") == Wallet(paid)
        assert await wallet.state(store, "bob") == Wallet(-paid)


class AskedDeposit(Story):
    """A key has the amount that the workflow has asked for, and has replied to that."""

    def __init__(self):
        super().__init__()

        @entity(steps=False)
        def wallet(request: CurrentRequest, cents: int, state: Wallet) -> int:
            state.cents += cents
            return state.cents

        @workflow(retry=Retry.forever())
        async def order(run: Run) -> int:
            return await self.order(run, await run.step("draw", self.draw))

        self.wallet = wallet
        self.functions = [order, wallet]

    async def order(self, run, cents):
        assert await run.ask("deposit", self.wallet, "ann", cents) == cents
        return cents

    async def is_over(self, store):
        states = {listed.state for listed in await store.workflows()}
        return await result(store, "order/1") and states <= {"finished", "waiting"}

    async def check(self, store):
        booked = await self.wallet.state(store, "ann")
        assert await result(store, "order/1") == Finished(booked.cents)


class SentDeposit(AskedDeposit):
    """A key has the amount that the workflow has sent."""

    async def order(self, run, cents):
        await run.send("deposit", self.wallet, "ann", cents)
        return cents


class Refund(AskedDeposit):
    """A key has the refund that an undo has sent."""

    async def order(self, run, cents):
        with suppress(Undone):
            async with Saga(run) as saga:
                saga.undo("refund", self.refund, cents)
                raise GiveUp("sold out")
        return cents

    async def refund(self, cents: int) -> None:
        await self.wallet.send(current_store(), "ann", cents, once="refund")


class BlockingRefund(Refund):
    def refund(self, cents: int) -> None:
        current_store().send(self.wallet, "ann", cents, once="refund")


class StartedRefund(Refund):
    """The workflow that an undo has started, in a task of its own, exists."""

    def __init__(self):
        super().__init__()

        @workflow
        async def payout(run: Run, cents: int) -> int:
            return cents

        self.payout = payout
        self.functions.append(payout)

    async def refund(self, cents: int) -> None:
        await asyncio.gather(self.payout.start(current_store(), 1, cents))

    async def check(self, store):
        assert await result(store, "order/1") == await result(store, "payout/1")


STORIES = [
    ChildResult,
    ChildFailure,
    EndedParent,
    CancelledParent,
    DroppedChild,
    UndoneSaga,
    ReplacedChild,
    Waiter,
    WaiterOfFailure,
    FailureHandler,
    ScheduledRun,
    ReplacedRun,
    Transfer,
    AskedDeposit,
    SentDeposit,
    Refund,
    BlockingRefund,
    StartedRefund,
]
