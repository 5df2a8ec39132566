"""A worker keeps unread messages over a restart, and the workflow cannot tell."""

import asyncio
from dataclasses import replace
from datetime import timedelta
from functools import partial

import pytest
from counting import counting_calls
from polling import until

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_core import Failed, Finished
from durable_core.keys import inbox_key
from durable_flow.runtime import Again, Worker, cancel, delete, result, send, signal, start
from durable_flow.runtime.worker._cache import backlogs as _backlogs
from durable_flow.runtime.worker._cache.cache import Cache

W = "w/1"
MANY = 15
MINUTE = timedelta(minutes=1)


@pytest.fixture(autouse=True)
def _keeping_short_backlogs(monkeypatch):
    monkeypatch.setattr(_backlogs, "_MIN_MESSAGES", 2)


class Store(MemoryDurable):
    """Like the real stores, it does not send a long history with the turn.

    `after_restart` has what happens after the restart of that number, before the next turn.
    `replaced` has the messages whose keys a failover has given to others.
    """

    def __init__(self):
        self.clock = ManualClock()
        super().__init__(clock=self.clock)
        self.loaded = []  # how many records each turn has loaded
        self.after_restart = {}
        self._restarts = 0
        self._is_free = asyncio.Event()
        self._is_free.set()
        self.replaced = {}
        load = self.checkpointer.load

        async def counted_load(workflow, /, *, skip=0):
            found = await load(workflow, skip=skip)
            if self.loaded:
                self.loaded[-1] += len(found)
            return {key: self.replaced.get(key, value) for key, value in found.items()}

        self.checkpointer.load = counted_load

    async def restart(self, turn, value, /, *, after=None):
        self._restarts += 1
        self._is_free.clear()
        with counting_calls():  # or a test would count the calls of the store
            await super().restart(turn, value, after=after)
        if happen := self.after_restart.pop(self._restarts, None):
            await happen()
        self._is_free.set()

    async def begin(self, *arguments, **options):
        await self._is_free.wait()
        turns = await super().begin(*arguments, **options)
        self.loaded += [0] * len(turns)
        return [replace(turn, records=None) for turn in turns]


async def backlog_of(count, **options):
    store = Store()
    if not options:
        await start(store, W, 0)
    for number in range(count):
        await send(store, W, number, **options)
    return store


def reading(seen, count, during=None):
    """Returns a loop that reads so many messages. `during` has what happens after some of them."""

    async def body(run):
        (message,) = await run.receive("next", int, after=None, limit=1)
        seen.append(message.value)
        if happen := (during or {}).pop(message.value, None):
            await happen()
        return None if len(seen) == count else Again(0)

    return body


@pytest.mark.parametrize("shape", ["again", "next run", "signal", "patch", "wait"])
async def test_an_iteration_makes_as_many_calls_behind_any_backlog(shape):
    """RUN-BACKLOG"""

    async def cost_behind(backlog):
        store = await backlog_of(backlog, **({"start": 0} if shape == "next run" else {}))
        totals = []

        async def body(run):
            totals.append(calls.total())
            if len(totals) >= 8:
                await run.awaiting("stop", bool)
            await run.receive("next", int, after=None, limit=1)
            if shape == "patch":
                await run.patched("new")
            if shape == "wait":
                await run.awaiting("go", bool, timeout=timedelta(0), default=False)
            return None if shape == "next run" else Again(0)

        if shape == "signal":
            await signal(store, W, "later", True)
        with counting_calls() as calls:
            await Worker(store).settle(body)
        return totals[7] - totals[2], sum(store.loaded[2:7])

    calls, loaded = await cost_behind(MANY)
    calls_behind_more, loaded_behind_more = await cost_behind(MANY + 30)
    assert calls_behind_more < calls + 30
    assert loaded_behind_more == loaded


async def test_messages_that_come_meanwhile_are_read_in_order():
    store, seen = await backlog_of(MANY), []
    during = {number: partial(send, store, W, MANY + number) for number in range(MANY)}
    await Worker(store).settle(reading(seen, 2 * MANY, during))
    assert seen == list(range(2 * MANY))
    assert max(store.loaded[2:MANY]) < 10


async def test_each_signal_in_a_backlog_answers_one_iteration():
    store, seen = await backlog_of(0), []
    for number in range(MANY):
        await send(store, W, number)
        if number % 5 == 0:
            await signal(store, W, "extra", number // 5, once=f"signal {number}")

    async def body(run):
        (message,) = await run.receive("next", int, after=None, limit=1)
        extra = await run.awaiting("extra", int, timeout=timedelta(0), default=-1)
        seen.append((message.value, extra))
        return None if len(seen) == MANY else Again(0)

    await Worker(store).settle(body)
    assert seen == [(number, number if number < MANY // 5 else -1) for number in range(MANY)]


async def test_a_cancellation_behind_a_backlog_arrives_immediately():
    store, seen = await backlog_of(MANY), []
    store.after_restart[5] = partial(cancel, store, W, "enough")
    await Worker(store).settle(reading(seen, MANY))
    assert seen == list(range(5))
    assert await result(store, W) == Failed("enough", cancelled=True)


async def test_a_cancellation_discards_the_kept_messages_of_later_runs():
    store, seen = await backlog_of(MANY, start=0), []

    async def start_over():
        await cancel(store, W)
        await send(store, W, -1, start=0)

    async def body(run):
        (message,) = await run.receive("next", int, after=None, limit=1)
        seen.append(message.value)

    store.after_restart[5] = start_over
    await Worker(store).settle(body)
    assert seen == [0, 1, 2, 3, 4, -1]


async def iterate_elsewhere(store, last_read):
    """Does what another worker does in one iteration."""
    (turn,) = await MemoryDurable.begin(store, timedelta(0), MINUTE)
    await MemoryDurable.restart(store, turn, 0, after=last_read)


async def test_a_message_that_another_worker_has_read_is_not_read_again():
    """RUN-BACKLOG-FRESH"""
    store, seen = await backlog_of(MANY), []
    store.after_restart[5] = partial(iterate_elsewhere, store, inbox_key(6))
    await Worker(store).settle(reading(seen, MANY - 1))
    assert seen == [number for number in range(MANY) if number != 5]


async def test_a_new_workflow_with_the_same_keys_gets_its_own_messages():
    """RUN-BACKLOG-FRESH: even the last message is the same, and in the same position."""
    store, seen = await backlog_of(MANY), []
    others = [*range(100, 100 + MANY - 1), MANY - 1]

    async def replace_workflow():
        await delete(store, W)
        await start(store, W, 0)
        for number in others:
            await send(store, W, number)
        await iterate_elsewhere(store, inbox_key(5))

    store.after_restart[5] = replace_workflow
    await Worker(store).settle(reading(seen, MANY))
    assert seen == [*range(5), *others[5:]]


async def test_a_message_that_has_replaced_a_lost_one_is_read_in_its_place():
    """RUN-BACKLOG-FRESH: the claim survives a failover, but not a message that came after it."""
    store, seen = await backlog_of(MANY), []

    async def send_two():
        await send(store, W, -1)
        await send(store, W, MANY + 1)

    async def fail_over():
        store.replaced[inbox_key(MANY + 1)] = MANY

    store.after_restart[4] = send_two  # the fifth pass loads them
    await Worker(store).settle(reading(seen, MANY + 2, {4: fail_over}))
    assert seen == list(range(MANY + 2))


async def test_a_pass_that_is_repeated_finds_its_message_again():
    store, seen = await backlog_of(MANY), []

    async def fail():
        await signal(store, W, "wake", True)
        raise ConnectionError

    await Worker(store).settle(reading(seen, MANY + 1, {5: fail}))
    assert seen == [*range(6), *range(5, MANY)]
    assert await result(store, W) == Finished(None)


async def test_the_oldest_backlog_goes_when_memory_is_full(monkeypatch):
    """RUN-BACKLOG"""
    monkeypatch.setattr(_backlogs, "_MAX_BYTES", 1)
    store, seen = await backlog_of(MANY), []
    await start(store, "w/2", 0)
    for number in range(MANY):
        await send(store, "w/2", number)

    async def body(run):
        await run.receive("next", int, after=None, limit=1)
        seen.append(run.workflow)
        return None if len(seen) > 10 else Again(0)

    await Worker(store, limit=1).settle(body)
    assert seen[:10] == [W, "w/2"] * 5
    assert min(store.loaded[:10]) >= MANY - 5


@pytest.mark.parametrize(("idle", "is_kept"), [(59, True), (61, False)])
async def test_a_backlog_is_kept_for_a_minute(idle, is_kept, monkeypatch):
    """RUN-BACKLOG"""
    store, seen = await backlog_of(MANY), []

    caches, real = [], Cache.__init__

    def noting(cache, *arguments):
        caches.append(cache)
        real(cache, *arguments)

    monkeypatch.setattr(Cache, "__init__", noting)

    async def wait():
        store.clock.advance(timedelta(seconds=idle))
        caches[0].expire()  # as each heartbeat does

    store.after_restart[5] = wait
    await Worker(store).settle(reading(seen, 6))
    assert (store.loaded[5] < MANY - 5) is is_kept


async def test_a_change_to_a_message_that_has_no_copy_does_not_reach_the_next_pass():
    class Order:
        cents = 100

        def __deepcopy__(self, memo):
            raise TypeError("it holds a lock")

    store, seen = await backlog_of(MANY), []
    load = store.checkpointer.load

    async def load_as_objects(workflow, /, *, skip=0):
        found = await load(workflow, skip=skip)
        return {key: Order() if key == inbox_key(3) else value for key, value in found.items()}

    async def body(run):
        for message in await run.receive("next", lambda value: value, after=None, limit=1):
            if isinstance(order := message.value, Order):
                order.cents += 5
                seen.append(order.cents)
                await run.awaiting("go", bool)
                return None
        return Again(0)

    store.checkpointer.load = load_as_objects
    async with Worker(store, cache=None).running(body):
        await until(lambda: seen)
        await signal(store, W, "go", True)
        assert await result(store, W, wait=MINUTE) == Finished(None)
    assert set(seen) == {105}
