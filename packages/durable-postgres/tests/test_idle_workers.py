"""One wakeup costs one poll, however many workers are idle, and none of them can lose it.

Clauses: [SCH-NEXT-WAIT]
"""

import asyncio
import time
from collections import Counter
from contextlib import AsyncExitStack, ExitStack
from datetime import timedelta
from types import SimpleNamespace

import pytest
from polling import until

from durable_core.contract import Slot, Start
from durable_postgres import (
    PostgresDurable,
    _consumers,
    _idle_workers,
    _notifications,
    _sql,
    _timers,
)
from durable_postgres._connection import Connections

NOW = timedelta(0)
LONG = timedelta(hours=1)


class Fleet:
    """Stores that stand for processes. Their callers take turns, and keep them."""

    def __init__(self, make_pool, exits):
        self._make_pool, self._exits = make_pool, exits
        self.stores, self.tasks = [], []
        self.taken = asyncio.Queue()
        self.polls = Counter()

    async def add(self, queue="default", room=100, callers=1):
        pool = await self._exits.enter_async_context(self._make_pool())
        store = PostgresDurable.on(pool, queue=queue, lease=LONG)
        await self._exits.enter_async_context(store)
        self._exits.push_async_callback(self._stop)
        self.stores.append(store)
        self.tasks += [asyncio.create_task(self._take(store, room)) for _ in range(callers)]
        await self.at_rest()
        return store

    async def _take(self, store, room):
        while room:
            for turn in await store.begin(LONG, LONG, limit=room):
                room -= 1
                self.taken.put_nowait((store, turn))
        self.stores.remove(store)

    async def _stop(self):
        for task in self.tasks:
            task.cancel()
        await asyncio.wait(self.tasks)

    async def at_rest(self):
        """Waits until all are asleep, and have heard all that was said."""
        while True:
            bells = [store.checkpointer.bell for store in self.stores]
            await until(self._are_asleep)
            said = [bell._sent for bell in bells], self.polls.total()
            await self._flush(bells)
            if self._are_asleep() and said == ([bell._sent for bell in bells], self.polls.total()):
                return

    def _are_asleep(self):
        return all(is_asleep(store.checkpointer.bell) for store in self.stores)

    async def _flush(self, bells):
        with ExitStack() as exits:
            topics = [exits.enter_context(bell.topic("flush")) for bell in bells]
            connections = self.stores[0].checkpointer.connections
            await connections.call(_sql.NOTIFY, (await bells[0].channel(), "test #0 flush"))
            await until(lambda: all(topic.notifications for topic in topics))

    async def cost(self, client, wake):
        """Returns who took the workflow that `wake` makes due, and the number of polls."""
        self.polls.clear()
        await wake
        async with asyncio.timeout(30):
            store, turn = await self.taken.get()
        await until(lambda: is_quiet(client.checkpointer.bell))
        await self.at_rest()
        return store, turn, self.polls.total()

    async def line_up(self):
        """Has every worker of the default queue announce itself, so that all know all others."""
        for store in self.stores:
            if store._queue == "default":
                rotation = store.scheduler.consumers._rotation
                rotation._has_joined = False
                rotation.join()
                await self.at_rest()


def is_quiet(bell):
    return bell._sending is None or bell._sending.done()


def is_asleep(bell):
    waiters = bell.topic(_notifications.READY).waiters
    return bell.is_listening and is_quiet(bell) and any(not one.done() for one in waiters)


@pytest.fixture
async def fleet(durable, make_pool, monkeypatch):
    """Nobody polls because time has passed."""
    monkeypatch.setattr(_notifications, "POLL_WITH_LISTEN", 1000.0)
    monkeypatch.setattr(_notifications, "POLL_WITHOUT_LISTEN", 1000.0)
    monkeypatch.setattr(_idle_workers, "_PATIENCE", 1000.0)
    monkeypatch.setattr(_consumers, "_FRESH", 1000.0)
    once = Connections.once

    async def counting(self, text, params, **options):
        fleet.polls[self] += text == _sql.BEGIN_AS_TAKER
        return await once(self, text, params, **options)

    monkeypatch.setattr(Connections, "once", counting)
    async with AsyncExitStack() as exits:
        fleet = Fleet(make_pool, exits)
        yield fleet


async def test_the_workers_of_a_queue_take_turns_and_others_sleep(fleet, durable):
    workers = [await fleet.add() for _ in range(3)]
    await fleet.add("gpu")
    await fleet.line_up()
    costs = [await fleet.cost(durable, durable.arrive(f"w{n}", "input", 1)) for n in range(6)]
    assert [polls for _, _, polls in costs] == [1] * 6
    assert Counter(store for store, _, _ in costs) == dict.fromkeys(workers, 2)


async def test_a_worker_that_hears_another_does_not_look_for_listeners(fleet, durable, monkeypatch):
    """That statement reads all sessions, so its cost would grow with the square of the workers."""
    first, second = await in_line(fleet, 2)
    checked = []

    async def check():
        checked.append(second)

    bell = second.checkpointer.bell
    monkeypatch.setattr(_notifications, "_LISTENER_CHECK", 1000.0)
    monkeypatch.setattr(bell, "_check_listeners", check)
    bell._next_listener_check = 0.0
    for worker in first, second:
        store, _, polls = await fleet.cost(durable, durable.arrive(f"w{id(worker)}", "input", 1))
        assert (store, polls) == (worker, 1)
    assert not checked


async def test_callers_of_one_store_share_a_poll(fleet, durable):
    await fleet.add(callers=5)
    _, _, polls = await fleet.cost(durable, durable.arrive("w", "input", 1))
    assert polls == 1


@pytest.mark.slow
async def test_a_workflow_is_woken_in_its_own_queue(fleet, durable):
    """The client is of another queue, and so is the holder that gives a slot back."""
    gpu = await fleet.add("gpu")
    _, turn, _ = await fleet.cost(durable, durable.start_many([Start("w", queue="gpu")]))
    await gpu.pause(turn, None)
    await durable.arrive("holder", "input", 1)
    (holder,) = await durable.begin(NOW, LONG)
    await until(lambda: is_quiet(durable.checkpointer.bell))
    bystander = await fleet.add()

    _, turn, _ = await fleet.cost(durable, durable.deliver("w", "message"))
    assert not fleet.polls[bystander.checkpointer.connections]

    slots = [Slot("ocr", "s", 1)]
    assert await durable.acquire(holder.holder, slots, LONG) is None
    assert await gpu.acquire(turn.holder, slots, LONG)
    await gpu.pause(turn, await gpu.scheduler.now() + LONG)
    await fleet.at_rest()
    _, turn, _ = await fleet.cost(durable, durable.vacate(holder.holder, slots, LONG))
    assert turn.holder.workflow == "w"
    assert not fleet.polls[bystander.checkpointer.connections]


@pytest.mark.slow
async def test_workers_that_fill_up_hand_the_rest_on(fleet, durable):
    for _ in range(3):
        await fleet.add(room=2)
    await fleet.line_up()
    await durable.start_many([Start(f"w{number}") for number in range(5)])
    await until(lambda: fleet.taken.qsize() == 5)


def hang(store, monkeypatch):
    monkeypatch.setattr(store.scheduler.consumers._rotation, "next_poll", lambda: float("inf"))


async def in_line(fleet, count):
    """Returns so many workers, in the order in which they poll."""
    workers = [await fleet.add() for _ in range(count)]
    await fleet.line_up()
    order = list(workers[0].scheduler.consumers._rotation._order)
    return sorted(workers, key=lambda store: order.index(store.checkpointer.bell._me))


@pytest.mark.slow
async def test_the_next_polls_when_those_ahead_hang_and_removes_them(fleet, durable, monkeypatch):
    first, second, last = await in_line(fleet, 3)
    hang(first, monkeypatch)
    hang(second, monkeypatch)
    for patience in 0.01, 1000.0:
        monkeypatch.setattr(_idle_workers, "_PATIENCE", patience)
        store, _, _ = await fleet.cost(durable, durable.arrive(f"w{patience}", "input", 1))
        assert store is last


@pytest.mark.slow
async def test_a_slow_server_gets_one_poll_for_a_job(fleet, durable, monkeypatch):
    once = Connections.once

    async def slow(self, text, params, **options):
        if text == _sql.BEGIN_AS_TAKER:
            await asyncio.sleep(0.2)
        return await once(self, text, params, **options)

    monkeypatch.setattr(Connections, "once", slow)
    await in_line(fleet, 3)
    monkeypatch.setattr(_idle_workers, "_PATIENCE", 0.05)
    for name in "_POLLS_OF_FIRST", "_MOST_FOR_FIRST":  # a busy machine adds to the time
        monkeypatch.setattr(_idle_workers, name, 1000)
    costs = [await fleet.cost(durable, durable.arrive(f"w{n}", "input", 1)) for n in range(3)]
    assert [polls for _, _, polls in costs] == [1] * 3


@pytest.mark.parametrize(
    ("poll_times", "delays"),
    [
        ([0.001], [0, 0.05, 0.1]),
        ([0.001, 0.001, 9], [0, 0.05, 0.1]),
        ([0.1], [0, 0.5, 0.55]),
        ([60], [0, 2, 2.05]),
    ],
)
def test_slow_polls_delay_a_takeover_once_and_within_a_limit(poll_times, delays, monkeypatch):
    monkeypatch.setattr(_idle_workers, "time", SimpleNamespace(monotonic=lambda: 0.0))
    for me, delay in zip("abc", delays, strict=True):
        rotation = _idle_workers.PollRotation("queue", me, lambda _: None)
        for seconds in poll_times:
            rotation.note_poll_time(seconds)
        for process in "abc":
            rotation.receive(process, "#1", _idle_workers.IDLE, ("", ""))
        rotation.receive("client", "#1", _idle_workers.DUE, ())
        assert rotation.next_poll() == pytest.approx(delay)


@pytest.mark.parametrize("is_left", [False, True])
def test_a_distant_worker_comes_first_only_to_a_workflow_that_was_left(is_left, monkeypatch):
    for module in _idle_workers, _timers:
        monkeypatch.setattr(module, "time", SimpleNamespace(monotonic=lambda: 0.0))
    round_trips = {"near": 0.001, "other": 0.001, "far": 0.3}
    sent = []
    copies = {me: _idle_workers.PollRotation("queue", me, sent.append) for me in round_trips}
    for me, rotation in copies.items():
        rotation.note_poll_time(round_trips[me])
        for process in round_trips:
            rotation.receive(process, "#1", _idle_workers.IDLE, ("", ""))
    if is_left:
        copies["other"].give_way(5)
        copies["near"].give_way(30)
    arrivals = {}
    for me, rotation in copies.items():
        for word, _, *details in (message.split(":") for message in sent):
            rotation.receive("near", "#2", word, details)
        rotation.expect(30)
        arrivals[me] = rotation.next_poll() + round_trips[me]
    order = ["far", "other", "near"] if is_left else ["near", "other", "far"]
    assert sorted(arrivals, key=arrivals.get) == order
    assert min(arrivals.values()) >= 30


@pytest.mark.parametrize(("due", "is_news"), [("-2", False), ("-0.5", True)])
def test_a_due_time_from_before_its_poll_causes_no_other(due, is_news, monkeypatch):
    clock = SimpleNamespace(monotonic=lambda: 0.0)
    monkeypatch.setattr(_idle_workers, "time", clock)
    rotation = _idle_workers.PollRotation("queue", "a", lambda _: None)
    rotation.begin_poll()
    clock.monotonic = lambda: 1.0
    rotation.receive("b", "#1", _idle_workers.IDLE, ("", due))
    assert rotation.expects_work == is_news


@pytest.mark.slow
async def test_the_poll_of_another_worker_puts_off_the_regular_one(fleet, durable, monkeypatch):
    _, second = await in_line(fleet, 2)
    ahead = 600  # seconds, of the 1,000 between two regular polls
    for module in _consumers, _idle_workers:
        clock = SimpleNamespace(monotonic=lambda: time.monotonic() + ahead)
        monkeypatch.setattr(module, "time", clock)
    await fleet.cost(durable, durable.arrive("w", "input", 1))
    for polls in 0, 1:
        ahead += 600
        second.checkpointer.bell._wake_in(second.scheduler.consumers._rotation)
        await fleet.at_rest()
        assert fleet.polls[second.checkpointer.connections] == polls


@pytest.mark.slow
async def test_the_next_in_line_learns_of_a_timer_without_a_poll(fleet, durable):
    _, second = await in_line(fleet, 2)
    fleet.polls.clear()
    await durable.start_many([Start("w", delay=timedelta(minutes=1))])
    rotation = second.scheduler.consumers._rotation
    await until(lambda: rotation.next_poll() < time.monotonic() + _idle_workers._PATIENCE + 61)
    assert not fleet.polls[second.checkpointer.connections]


@pytest.mark.slow
async def test_a_hint_that_brings_no_work_uses_up_no_turn(fleet, durable):
    """Or a worker that lacks a function would get back each workflow that it postpones."""
    takers = []
    await in_line(fleet, 2)
    for number in range(2):
        await durable.start_many([Start(f"later{number}", delay=LONG)])
        await until(lambda: is_quiet(durable.checkpointer.bell))
        await fleet.at_rest()
        store, _, _ = await fleet.cost(durable, durable.arrive(f"w{number}", "input", 1))
        takers.append(store)
    assert takers[0] is not takers[1]


def test_a_worker_that_has_taken_work_goes_to_the_end_although_it_polls_again():
    sent = []
    rotation = _idle_workers.PollRotation("queue", "a", sent.append)
    for process in "ab":
        rotation.receive(process, "#1", _idle_workers.IDLE, ("", ""))
    rotation.receive("client", "#2", _idle_workers.DUE, ())
    rotation.begin_poll()
    rotation.use_turn()
    rotation.receive("a", "#3", _idle_workers.DUE, ())  # it has postponed the workflow
    rotation.begin_poll()
    rotation.join()
    assert sent == ["idle:queue:#3:"]


@pytest.mark.slow
async def test_a_worker_that_stops_leaves_the_line(fleet, durable):
    workers = [await fleet.add() for _ in range(2)]
    await fleet.line_up()
    fleet.stores.remove(workers[0])
    fleet.tasks[0].cancel()
    for number in range(2):
        store, _, _ = await fleet.cost(durable, durable.arrive(f"w{number}", "input", 1))
        assert store is workers[1]
