"""What happens to an entity while a worker stalls, and what has to hold after that has woken."""

import asyncio
import itertools
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

from durable_core import GiveUp, Retry
from durable_flow import Refused, current_request, entity, workflow
from durable_flow.entities import CurrentRequest
from durable_flow.runtime import Run, Worker, cancel, delete, revive, workflows

QUEUE = "purses"  # so the worker that stalls runs nothing but lines and requests
LONG_AGO = datetime(2000, 1, 1, tzinfo=UTC)


@dataclass
class Due:
    cents: int


@dataclass
class Purse:
    balance: int = 0
    due: Due | None = None

    def timers(self):
        if self.due is not None:
            yield LONG_AGO, self.due.cents


class Shop:
    """One key of the entity `purse`, whose requests have a step and make each kind of call.

    `outlast_leases` waits until another worker can take what a stalled one holds. Without
    `steps`, the entity has `steps=False`, and makes the same calls.

    Attributes:
        effects: What the steps of all its functions have done.
        faults: The amounts for which a request fails before its step.
        during_step: Is awaited in the step of the next request.
    """

    def __init__(self, store, key, client, outlast_leases, *, steps=True):
        self.store, self.key = store, key
        self.outlast_leases = outlast_leases
        self.effects, self.faults, self.during_step = [], set(), None

        async def act(what: str, cents: int) -> None:
            self.effects.append((what, cents))
            action, self.during_step = self.during_step, None
            if action is not None:
                await action()

        @client.declare(retry=Retry.forever())
        async def pay(cents: int) -> None:
            await act("pay", cents)

        @workflow
        async def receipt(run: Run, cents: int) -> None:
            await run.step("mail", act, "mail", cents)

        @entity
        async def ledger(run: Run, cents: int, amounts: list[int]) -> None:
            amounts.append(cents)

        purse = self._declare_purse(act, pay, receipt, ledger, steps=steps)
        self.purse, self.ledger = purse, ledger
        self.functions = [purse, ledger, pay, receipt]
        self.line = purse.id(key)

    def _declare_purse(self, act, pay, receipt, ledger, *, steps):
        key = self.key

        def check(cents, state):
            if cents in self.faults:
                raise KeyError("a bug")
            if state.balance + cents < 0:
                raise GiveUp("not covered")

        def book(request, cents, state):
            state.balance += cents
            request.then(pay, cents)
            request.then(pay.options(waiting_key=f"fee of {key} for {cents}"), -cents)
            request.then(receipt, cents)
            request.then(ledger, key, cents)

        async def with_step(run: Run, cents: int | Due, state: Purse) -> int:
            if isinstance(cents, Due):
                state.due = cents
            else:
                check(cents, state)
                await run.step("book", act, "book", cents)
                book(current_request(run), cents, state)
            return state.balance

        def without_step(request: CurrentRequest, cents: int | Due, state: Purse) -> int:
            if isinstance(cents, Due):
                state.due = cents
            else:
                check(cents, state)
                book(request, cents, state)
            return state.balance

        declare = entity(name="purse", timers=Purse.timers, queue=QUEUE, steps=steps)
        return declare(with_step if steps else without_step)

    async def send(self, *amounts):
        """Sends each amount with itself as its `once`."""
        for cents in amounts:
            await self.purse.send(self.store, self.key, cents, once=cents)

    async def work(self):
        """Runs all that is due."""
        queues = [QUEUE, "default"]
        await Worker(self.store, queues=queues, retry=Retry(attempts=1)).settle(self.functions)

    async def take_over(self):
        """Runs all that is due, and all that a stalled worker holds."""
        await self.outlast_leases()
        await self.work()

    async def repeat(self, cents):
        """Asks again, and returns the reply."""
        asking = asyncio.create_task(
            self.purse.ask(self.store, self.key, cents, once=cents, timeout=timedelta(minutes=2))
        )
        while not asking.done():
            await asyncio.wait([asking], timeout=0.01)
            await self.work()
        return "refused" if isinstance(asking.exception(), Refused) else asking.result()

    async def read(self):
        """Returns the balance, and the amounts that the ledger has got."""
        state = await self.purse.state(self.store, self.key)
        return state.balance, await self.ledger.state(self.store, self.key)

    async def requests(self, state=None):
        listed = await workflows(self.store, prefix=f"{self.line}/", state=state)
        return [one.workflow for one in listed]

    async def view(self):
        """Returns what a user can see."""
        return await self.read(), self.effects.copy(), await self.requests()


class Story:
    """A key gets a deposit, another worker takes over, and the deposit is repeated.

    Attributes:
        unguarded: On a store that guards no crossing, the places between the last check of a claim
            and a call that then does harm.
    """

    unguarded = frozenset()

    def __init__(self, *, steps=True):
        self.steps = steps

    def __str__(self):
        return type(self).__name__ + ("" if self.steps else " without steps")

    async def prepare(self, shop):
        await shop.send(5)

    async def meanwhile(self, shop):
        await shop.take_over()

    async def check(self, shop):
        await shop.send(5)
        assert await shop.repeat(5) == 5
        assert await shop.read() == (5, [5])


class Deposit(Story):
    """The line restarts after the request, and then knows nothing of it."""


class Backlog(Story):
    """The line goes on with other messages, of which one is refused."""

    async def prepare(self, shop):
        await shop.send(5, -99, 7)

    async def check(self, shop):
        await shop.send(5, -99, 7)
        assert [await shop.repeat(cents) for cents in (5, -99, 7)] == [5, "refused", 12]
        assert await shop.read() == (12, [5, 7])


class SkippedTimer(Story):
    """The line deletes the skipped request, and starts another one with its id."""

    unguarded = frozenset({"before delete"})

    async def prepare(self, shop):
        shop.faults.add(5)
        await shop.purse.send(shop.store, shop.key, Due(5), once="due")
        await shop.work()
        (failed,) = await shop.requests("failed")
        await cancel(shop.store, failed)
        shop.faults.clear()

    async def check(self, shop):
        assert await shop.read() == (5, [5])


class KeyDeleted(Story):
    """The key is deleted, and then gets the same message again."""

    async def meanwhile(self, shop):
        await shop.purse.delete(shop.store, shop.key)
        await shop.take_over()
        await shop.send(5)
        await shop.work()

    async def check(self, shop):
        before = await shop.view()
        assert await shop.repeat(5) == 5
        assert await shop.view() == before


class LineGoneBeforeRequest(KeyDeleted):
    """The worker deletes a request that has no line. The same message then comes again."""

    unguarded = frozenset({"before delete"})

    async def prepare(self, shop):
        shop.faults.add(5)
        await shop.send(5)
        await shop.work()
        shop.faults.clear()
        await shop.store.delete(shop.line)
        await revive(shop.store, f"{shop.line}/5")

    async def meanwhile(self, shop):
        await shop.take_over()
        await shop.send(5)
        await shop.work()


class LineGoneDuringRequest(LineGoneBeforeRequest):
    """The same for a request that finds no line for its report."""

    async def prepare(self, shop):
        await shop.send(5)
        shop.during_step = lambda: shop.store.delete(shop.line)


class RequestDeleted(Story):
    """An operator skips a failed request by deleting it, and the next one holds up the key."""

    async def prepare(self, shop):
        shop.faults.update((5, 7))
        await shop.send(5, 7)

    async def meanwhile(self, shop):
        await shop.take_over()
        await delete(shop.store, f"{shop.line}/5")
        await shop.work()
        shop.faults.remove(5)
        await shop.outlast_leases()  # so that a manual clock shows a late start as late

    async def check(self, shop):
        assert await shop.view() == ((0, []), [], [f"{shop.line}/7"])


class Retention(Story):
    """Retention deletes the request, and the jobs and the workflow of its calls."""

    unguarded = frozenset({"before start_if_new", "before deliver_or_start", "before start_many"})

    async def meanwhile(self, shop):
        await shop.take_over()
        await shop.store.sweep(await shop.store.scheduler.now() + timedelta.resolution)

    async def check(self, shop):
        assert await shop.read() == (5, [5])


async def stall_everywhere(story, open_shop, *, is_guarded=False):
    """Checks that a worker changes nothing by waking, and returns the number of points.

    `open_shop(point)` gives a `Shop`, and a `Stall` of another connection to its store.
    """
    for point in itertools.count():
        async with open_shop(point) as (shop, stall):
            await story.prepare(shop)
            async with stall.working([shop.purse]):
                if not stall.places:
                    return point
                await story.meanwhile(shop)
                before = await shop.view()
            await shop.work()
            if is_guarded or stall.places.isdisjoint(story.unguarded):
                assert await shop.view() == before, stall.places
                await story.check(shop)
