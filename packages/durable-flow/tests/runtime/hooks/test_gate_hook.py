"""A library's own limit and guard, built on public names alone."""

import asyncio
from contextlib import asynccontextmanager
from contextvars import ContextVar
from datetime import timedelta

import pytest
from workbench import Workbench

from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import crash_everywhere
from durable_core import Failed, Finished, Retry
from durable_core.contract import Wait
from durable_core.errors import Misconfigured
from durable_flow.runtime import Run, Worker, cancel, signal, start, status
from durable_flow.runtime.run.current import hooks_of

HOUR = timedelta(hours=1)
ID = "order/1"


class Door:
    """A limit that lets steps through while it is open. A step tries again every hour."""

    def __init__(self, *, is_open):
        self.is_open = is_open
        self.asked = []
        self.waiting = []

    def entrance(self, claim, _checkpointer):
        self._claim = claim
        return self

    async def run(self, call, attempt):
        self.asked.append(call.key)
        if self.is_open:
            return await attempt()
        self.waiting.append(call)
        return Wait("time", call.key, self._claim.now() + HOUR, "door")

    def stop_waiting(self, call):
        if call in self.waiting:
            self.waiting.remove(call)


class Curfew:
    """A guard that keeps all new calls inside its blocks waiting while `is_on`."""

    is_unsettled = False
    _is_inside = ContextVar("is_inside", default=False)

    def __init__(self, *, is_on):
        self.is_on = is_on
        self.asked = []

    @asynccontextmanager
    async def block(self, run):
        hooks = hooks_of(run)
        self._claim = hooks.notes.claim
        hooks.gates.install(self)
        self._is_inside.set(True)
        try:
            yield
        finally:
            self._is_inside.set(False)

    async def admit(self, call):
        if not self._is_inside.get():
            return None
        self.asked.append(call.key)
        return Wait("time", call.key, self._claim.now() + HOUR, "curfew") if self.is_on else None

    def before_wait(self, _call, wait):
        return wait

    def has_reached(self, _key):
        return False

    async def settle(self, *, is_repeated=False):
        pass


class Office(Workbench):
    def __init__(self):
        super().__init__()
        self.done = []

    async def do(self, what: str) -> str:
        self.done.append(what)
        return what

    async def begin(self, body):
        await start(self.store, ID)
        await self.settle(body)

    async def waits(self):
        return [(wait.key, wait.type) for wait in (await status(self.store, ID)).waiting]


@pytest.fixture
def office():
    return Office()


async def test_a_step_waits_at_a_limit_and_a_replay_does_not_ask_it(office, policy):
    door = Door(is_open=False)

    async def order(run: Run) -> str:
        shipped = await run.step("ship", office.do, "ship", limit=door)
        await run.awaiting("go", bool)
        return shipped

    await office.begin(order)
    assert (office.done, await office.waits()) == ([], [("ship", "door")])
    door.is_open = True
    await office.settle(order, HOUR, cache=policy)
    door.is_open, door.asked = False, []
    await signal(office.store, ID, "go", True)
    await office.settle(order, cache=policy)
    assert await office.result(ID) == Finished("ship")
    assert (office.done, door.asked) == (["ship"], [])


async def test_a_limit_ends_a_wait_early(office):
    door = Door(is_open=False)

    async def open_door() -> None:
        while not any(call.is_waiting for call in door.waiting):  # noqa: ASYNC110
            await asyncio.sleep(0)
        door.is_open = True
        [call] = door.waiting
        assert not call.is_woken
        call.go_on()
        assert call.is_woken

    async def order(run: Run) -> None:
        shipping = run.step("ship", office.do, "ship", limit=door)
        await asyncio.gather(shipping, run.step("open", open_door))

    await office.begin(order)
    assert (await office.result(ID), office.done) == (Finished(None), ["ship"])


async def test_a_cancellation_ends_the_wait_at_a_limit(office):
    door = Door(is_open=False)

    async def order(run: Run) -> None:
        await run.step("ship", office.do, "ship", limit=door)

    await office.begin(order)
    await cancel(office.store, ID, "stop")
    door.is_open = True
    await office.settle(order)
    assert (await office.result(ID), office.done) == (Failed("stop", cancelled=True), [])


async def test_a_refusal_just_before_the_function_is_no_failed_attempt(office):
    refusals = [LookupError()]

    class LastMoment(Door):
        async def run(self, call, attempt):
            try:
                with call.checking(self.check, lambda: 0.0):
                    return await attempt()
            except LookupError:
                return Wait("time", call.key, self._claim.now() + HOUR, "door")

        async def check(self):
            if refusals:
                raise refusals.pop()

    door = LastMoment(is_open=True)

    async def order(run: Run) -> str:
        return await run.step("ship", office.do, "ship", limit=door, retry=Retry(attempts=1))

    await office.begin(order)
    assert office.done == []
    await office.settle(order, HOUR)
    assert await office.result(ID) == Finished("ship")


async def test_a_request_of_a_cancelled_step_is_completed(office):
    is_asking, may_answer = asyncio.Event(), asyncio.Event()

    class Slow(Door):
        async def run(self, call, attempt):
            await call.complete(self.ask())
            return await attempt()

        async def ask(self):
            is_asking.set()
            await may_answer.wait()
            await office.do("granted")

    door = Slow(is_open=True)

    async def until_asking() -> None:
        await is_asking.wait()

    async def answer() -> None:
        may_answer.set()

    async def order(run: Run) -> bool:
        shipping = asyncio.create_task(run.step("ship", office.do, "ship", limit=door))
        await run.step("watch", until_asking)
        shipping.cancel()
        await run.step("answer", answer)
        await asyncio.wait([shipping])
        return shipping.cancelled()

    await office.begin(order)
    assert (await office.result(ID), office.done) == (Finished(True), ["granted"])


def guarded_order(office, curfew):
    async def order(run: Run) -> None:
        await run.step("pack", office.do, "pack")
        async with curfew.block(run):
            await run.step("ship", office.do, "ship")
            await run.sleep("rest", HOUR)
            await run.step("bill", office.do, "bill")

    return order


async def test_a_guard_holds_back_the_new_calls_of_a_block_and_no_recorded_one(office):
    curfew = Curfew(is_on=True)
    order = guarded_order(office, curfew)
    await office.begin(order)
    assert (office.done, await office.waits()) == (["pack"], [("ship", "curfew")])
    curfew.is_on = False
    await office.settle(order, HOUR)
    curfew.asked.clear()
    await office.settle(order, HOUR)
    assert office.done == ["pack", "ship", "bill"]
    assert set(curfew.asked) - {"rest"} == {"bill"}


async def test_a_cancellation_ends_the_wait_at_a_guard(office):
    order = guarded_order(office, Curfew(is_on=True))
    await office.begin(order)
    await cancel(office.store, ID, "stop")
    await office.settle(order)
    assert (await office.result(ID), office.done) == (Failed("stop", cancelled=True), ["pack"])


async def test_gates_survive_a_crash_after_each_record():
    async def echo(what: str) -> str:
        return what

    async def order(run: Run) -> str:
        async with Curfew(is_on=False).block(run):
            packed = await run.step("pack", echo, "packed", limit=Door(is_open=True))
            await run.sleep("rest", HOUR)
            return await run.step("ship", echo, packed, limit=Door(is_open=True))

    assert (await crash_everywhere(order)).value == "packed"


async def test_a_second_guard_is_refused_and_does_not_replace_the_first():
    first, second = Curfew(is_on=False), Curfew(is_on=False)

    async def order(run: Run) -> None:
        async with first.block(run), first.block(run):
            with pytest.raises(Misconfigured, match="has the guard Curfew"):
                hooks_of(run).gates.install(second)
            await run.now("placed")

    store = MemoryDurable()
    await start(store, ID)
    await Worker(store).settle([order])
    assert await store.result(ID) == Finished(None)
    assert (first.asked, second.asked) == (["placed"], [])
