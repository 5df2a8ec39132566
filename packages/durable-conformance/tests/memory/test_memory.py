"""What is particular to the memory store: its effects, clock, threads and housekeeping.

The suite checks the rest, in `conformance/test_memory.py`.
"""

import asyncio
import threading
from collections.abc import Callable, Coroutine
from datetime import UTC, datetime, timedelta
from typing import cast

import pytest

from durable_conformance.clock import ManualClock
from durable_conformance.memory import Memory, MemoryDurable
from durable_conformance.memory._checkpointer import MemoryCheckpointer
from durable_conformance.memory._scheduler import MemoryScheduler
from durable_core.codec import JsonCodec
from durable_core.contract import Delivery, Finished, Pass, Recorded, Start, Turn
from durable_core.errors import Fenced, Misconfigured, NotEncodable

LEASE = timedelta(seconds=10)
BUDGET = timedelta(seconds=60)
SECOND = timedelta(seconds=1)
ZERO = timedelta(0)
YEAR = timedelta(days=365)
INBOX_ONE = "inbox:00000000000000000001"


@pytest.fixture
def clock() -> ManualClock:
    return ManualClock()


@pytest.fixture
def durable(clock: ManualClock) -> MemoryDurable:
    return MemoryDurable(clock=clock, lease=LEASE)


@pytest.fixture
def checkpointer(clock: ManualClock) -> MemoryCheckpointer:
    return MemoryCheckpointer(Memory(clock))


@pytest.fixture
def scheduler(clock: ManualClock) -> MemoryScheduler:
    return MemoryScheduler(Memory(clock), lease=LEASE)


async def claimed(checkpointer: MemoryCheckpointer, workflow: str = "w") -> Pass:
    holder = await checkpointer.claim(workflow, BUDGET, LEASE)
    assert holder is not None
    return holder


async def taken(scheduler: MemoryScheduler) -> Delivery:
    delivery = await scheduler.next_delivery(ZERO)
    assert delivery is not None
    return delivery


async def begun(durable: MemoryDurable) -> Turn:
    [turn] = await durable.begin(ZERO, BUDGET)
    return turn


async def settled() -> None:
    """Let every task that can go on without the clock do so."""
    for _ in range(10):
        await asyncio.sleep(0)


# ----------------------------------------------------------------------------- values and arguments


async def test_a_value_changed_while_the_call_is_under_way_is_recorded_as_it_was(
    checkpointer: MemoryCheckpointer,
) -> None:
    """The encoding is taken when the call is made. [CKP-LOAD-CODEC]"""
    holder, value = await claimed(checkpointer), [1]
    recording = asyncio.ensure_future(checkpointer.record(holder, "k", value))
    await asyncio.sleep(0)
    value.append(2)
    assert await recording == Recorded([1], True)


async def test_a_codec_of_another_kind_is_used_both_ways() -> None:
    """Encodings need not be text, and what cannot be decoded is said with workflow and key.

    Clauses: [CKP-LOAD-CODEC]
    """

    class Bytes:
        def encode(self, value: object, /) -> bytes:
            return JsonCodec().encode(value).encode()

        def decode(self, encoded: bytes, /) -> object:
            if b"broken" in encoded:
                raise ValueError("cannot be read")
            return JsonCodec().decode(encoded.decode())

    checkpointer = MemoryCheckpointer(codec=Bytes())
    await checkpointer.supply("w", "a", [1])
    assert await checkpointer.load("w") == {"a": [1]}
    with pytest.raises(NotEncodable, match=r"'b' of workflow 'w'"):
        await checkpointer.supply("w", "b", "broken")


async def test_cancelled_before_its_turn_a_write_is_not_there_and_the_store_goes_on(
    checkpointer: MemoryCheckpointer,
) -> None:
    """A cancelled await was done as a whole or not at all. [DUR-CO-COMMIT]"""
    holder = await claimed(checkpointer)
    recording = asyncio.ensure_future(checkpointer.record(holder, "k", 1))
    await asyncio.sleep(0)
    recording.cancel()
    with pytest.raises(asyncio.CancelledError):
        await recording
    assert await checkpointer.load("w") == {}
    assert await checkpointer.record(holder, "k", 2) == Recorded(2, True)


async def test_every_refusal_of_a_value_names_the_workflow(
    checkpointer: MemoryCheckpointer,
) -> None:
    """The suite asks that of `record` only. [CKP-RECORD-REFUSED]"""
    holder = await claimed(checkpointer)
    with pytest.raises(NotEncodable, match=r"'k' of workflow 'w'"):
        await checkpointer.supply("w", "k", object())
    with pytest.raises(NotEncodable, match=r"'k' of workflow 'w'"):
        await checkpointer.transact(holder, "k", lambda data: object())
    with pytest.raises(NotEncodable, match=r"of workflow 'w'"):
        await checkpointer.append("w", object())


@pytest.mark.parametrize("value", [None, 0, False, "", [], {}, "a\x00b", 2**64, -0.0], ids=repr)
async def test_an_empty_or_odd_message_comes_back_exactly(
    checkpointer: MemoryCheckpointer, value: object
) -> None:
    """[CDC-ROUND]"""
    entry = await checkpointer.append("w", value)
    assert (entry.key, repr(entry.value)) == (INBOX_ONE, repr(value))
    assert repr(await checkpointer.load("w")) == repr({INBOX_ONE: value})


async def test_an_inbox_at_the_highest_key_refuses_more(checkpointer: MemoryCheckpointer) -> None:
    """[CKP-KEY-RESERVED]"""
    highest = f"inbox:{2**53 - 1:020d}"
    await checkpointer.supply("w", highest, 1)
    with pytest.raises(ValueError, match=r"'w'.*9007199254740992"):
        await checkpointer.append("w", 1)
    assert list(await checkpointer.load("w")) == [highest]


@pytest.mark.parametrize("workflow", ["", "a\x00b", "\ud83d", "w" * 1_001, "é" * 501], ids=len)
async def test_a_pass_with_a_bad_id_is_refused(
    checkpointer: MemoryCheckpointer, workflow: str
) -> None:
    """No store issues such a pass, so the suite tries only `record` with one. [ANY-VALID]"""
    holder = Pass(workflow, 1, checkpointer.memory.clock.now())
    for call in (
        checkpointer.transact(holder, "k", lambda data: None),
        checkpointer.extend(holder, BUDGET, LEASE),
        checkpointer.renew(holder, LEASE),
        checkpointer.release(holder),
    ):
        with pytest.raises(ValueError):
            await call


async def test_bad_delays_and_filters_are_refused(durable: MemoryDurable) -> None:
    """The contract does not name these, so the suite does not ask for them. [ANY-VALID]"""
    await durable.arrive("w", "input", 1)
    turn = await begun(durable)
    for call in (
        durable.fail(turn, "why", ZERO),
        durable.hand_back(turn, -SECOND),
        durable.workflows(limit=0),
        durable.workflows(state="lost"),
        durable.sweep(datetime(2024, 1, 1)),
    ):
        with pytest.raises(ValueError):
            await call
    assert await durable.renew(turn) == turn


def test_bad_settings_are_refused(clock: ManualClock) -> None:
    for queue, lease in (("", LEASE), ("q\0", LEASE), ("q", ZERO), ("q", -SECOND)):
        with pytest.raises(ValueError):
            MemoryScheduler(queue=queue, lease=lease)
    with pytest.raises(Misconfigured):
        MemoryDurable(memory=Memory(clock), clock=clock)


async def test_describe_says_what_the_store_is(checkpointer: MemoryCheckpointer) -> None:
    """It survives nothing, undoes, does not interleave, and announces its wakeups.

    Clauses: [DUR-DESCRIBE]
    """
    description = await checkpointer.describe()
    assert description == await MemoryDurable().describe()
    assert (
        description.product,
        description.undoes,
        description.interleaves,
        description.co_commits,
        description.joins,
        description.lists,
    ) == (
        "memory",
        True,
        False,
        True,
        False,
        True,
    )
    assert {
        description.survives_kill,
        description.survives_power_cut,
        description.survives_failover,
    } == {"no"}
    assert description.poll == timedelta(0)


# ------------------------------------------------------------------------------------------ effects


def mutable(value: object) -> list[object]:
    assert isinstance(value, list)
    return cast("list[object]", value)  # a list of whatever


async def test_transact_atomic_an_effect_that_raises_leaves_the_dict_as_it_was(
    checkpointer: MemoryCheckpointer,
) -> None:
    """Also what lies deep inside, and after an exception of any kind; the claim stays
    usable.

    Clauses: [CKP-TRANSACT-ATOMIC]
    """
    holder = await claimed(checkpointer)
    checkpointer.data.update(shirts=[3], gone=1)
    before = checkpointer.data

    def broken(error: BaseException) -> Callable[[dict[str, object]], object]:
        def effect(data: dict[str, object]) -> object:
            mutable(data["shirts"]).append(2)
            del data["gone"]
            raise error

        return effect

    for error in (ValueError("no"), KeyboardInterrupt(), asyncio.CancelledError()):
        with pytest.raises(type(error)):
            await checkpointer.transact(holder, "k", broken(error))
        assert checkpointer.data is before
        assert (checkpointer.data, await checkpointer.load("w")) == ({"shirts": [3], "gone": 1}, {})
    assert await checkpointer.transact(holder, "k", lambda data: "fine") == "fine"


def driven(call: Coroutine[object, None, object]) -> object:
    """Run a coroutine of the store to its end without an event loop, as a re-entering effect
    must.
    """
    while True:
        try:
            call.send(None)
        except StopIteration as end:
            return end.value


async def test_transact_supplied_by_the_effect_itself_undoes_the_effect(
    checkpointer: MemoryCheckpointer,
) -> None:
    """An effect that re-enters the store neither hangs nor corrupts; first writer wins.

    Clauses: [CKP-TRANSACT-SUPPLIED]
    """
    holder = await claimed(checkpointer)

    def effect(data: dict[str, object]) -> object:
        data["ran"] = True
        driven(checkpointer.supply("w", "k", "supplied"))
        driven(checkpointer.append("w", "told"))
        return "effect"

    assert await checkpointer.transact(holder, "k", effect) == "supplied"
    assert checkpointer.data == {}
    assert await checkpointer.load("w") == {"k": "supplied", INBOX_ONE: "told"}


async def test_transact_superseded_while_the_effect_runs_is_fenced_and_undone(
    checkpointer: MemoryCheckpointer, clock: ManualClock
) -> None:
    """The fence is asked again when the effect has returned. [CKP-TRANSACT-FENCED]"""
    holder = await claimed(checkpointer)

    def effect(data: dict[str, object]) -> object:
        data["ran"] = True
        clock.advance(LEASE)
        assert driven(checkpointer.claim("w", BUDGET, LEASE)) is not None
        return "effect"

    with pytest.raises(Fenced):
        await checkpointer.transact(holder, "k", effect)
    assert (checkpointer.data, await checkpointer.load("w")) == ({}, {})


async def test_transact_inside_an_effect_is_refused_at_once_and_everything_undone(
    checkpointer: MemoryCheckpointer, monkeypatch: pytest.MonkeyPatch
) -> None:
    """One effect inside another could not be undone without its record.

    Clauses: [CKP-TRANSACT-ATOMIC]
    """
    monkeypatch.setattr("durable_conformance.memory._store._EFFECT_PATIENCE", 3_600.0)
    holder = await claimed(checkpointer)

    def outer(data: dict[str, object]) -> object:
        data["outer"] = True
        return driven(checkpointer.transact(holder, "inner", lambda data: data.update(inner=True)))

    with pytest.raises(Misconfigured, match=r"'inner' of workflow 'w'"):
        await checkpointer.transact(holder, "outer", outer)
    assert (checkpointer.data, await checkpointer.load("w")) == ({}, {})
    assert await checkpointer.transact(holder, "outer", lambda data: None) is None


async def test_transact_refuses_what_is_no_plain_function(checkpointer: MemoryCheckpointer) -> None:
    """Nor does it begin where it could not undo. [CKP-TRANSACT-NEVER]"""
    holder = await claimed(checkpointer)

    async def asynchronous(data: dict[str, object]) -> object:
        return data

    with pytest.raises(Misconfigured, match="must be a function over a dict"):
        await checkpointer.transact(holder, "k", asynchronous)
    with pytest.raises(Misconfigured, match="must be a function over a dict"):
        await checkpointer.transact(holder, "k", "insert")
    checkpointer.data["lock"] = threading.Lock()
    with pytest.raises(Misconfigured, match="cannot be copied"):
        await checkpointer.transact(holder, "k", lambda data: data.clear())
    assert await checkpointer.load("w") == {}


async def test_effect_in_another_thread_is_waited_for_and_a_joined_one_is_refused(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """An effect that waits for an effect of another thread does not hang for ever.

    Clauses: [CKP-TRANSACT-ATOMIC]
    """
    monkeypatch.setattr("durable_conformance.memory._store._EFFECT_PATIENCE", 0.01)
    store, refused = MemoryCheckpointer(), list[BaseException]()
    holder = await store.claim("w", BUDGET, BUDGET)
    assert holder is not None

    def inside() -> None:
        try:
            asyncio.run(_transact(MemoryCheckpointer(store.memory), holder.workflow))
        except Misconfigured as refusal:
            refused.append(refusal)

    def effect(data: dict[str, object]) -> object:
        thread = threading.Thread(target=inside)
        thread.start()
        thread.join()
        return "outer"

    assert await store.transact(holder, "outer", effect) == "outer"
    assert len(refused) == 1


async def _transact(store: MemoryCheckpointer, workflow: str) -> object:
    holder = await store.claim(workflow + "/other", BUDGET, BUDGET)
    assert holder is not None
    return await store.transact(holder, "inner", lambda data: None)


# ------------------------------------------------------------------------------------------- clocks


async def test_every_time_is_that_of_its_clock(durable: MemoryDurable, clock: ManualClock) -> None:
    """The engine measures a pass by `monotonic`. [ANY-CLOCK]"""
    before = durable.monotonic()
    clock.advance(YEAR)
    assert durable.monotonic() - before == YEAR.total_seconds()
    assert durable.checkpointer.monotonic() == durable.monotonic()
    assert await durable.scheduler.now() == clock.now()
    assert (await claimed(durable.checkpointer)).at == clock.now()


async def test_next_wait_is_woken_by_a_sleeper_whose_time_comes_and_by_a_lapse(
    scheduler: MemoryScheduler, clock: ManualClock
) -> None:
    """Advancing the clock wakes whoever sleeps on it.

    Clauses: [SCH-NEXT-WAIT] [SCH-WAKE-NOT-BEFORE] [SCH-NEXT-LAPSED]
    """
    await scheduler.make_due("w")
    await scheduler.wake_at(await taken(scheduler), clock.now() + 2 * SECOND, attempt=3, lapses=1)
    waiting = asyncio.ensure_future(scheduler.next_delivery(YEAR))
    for expected in (False, True):
        await settled()
        clock.advance(SECOND)
        await settled()
        assert waiting.done() is expected
    first = await waiting
    assert first is not None
    assert (first.attempt, first.lapses) == (3, 1)
    waiting = asyncio.ensure_future(scheduler.next_delivery(YEAR))
    await settled()
    clock.advance(LEASE)
    second = await waiting
    assert second is not None
    assert (second.attempt, second.lapses) == (4, 2)


async def test_next_wait_ends_when_the_wait_is_over(
    scheduler: MemoryScheduler, clock: ManualClock
) -> None:
    """By the store's clock, to the instant; nothing is asked in between. [SCH-NEXT-WAIT]"""
    assert await scheduler.next_delivery(-SECOND) is None
    waiting = asyncio.ensure_future(scheduler.next_delivery(timedelta(seconds=0.3)))
    await settled()
    clock.advance(timedelta(seconds=0.1))
    await settled()
    assert not waiting.done()
    clock.advance(timedelta(seconds=0.2))
    assert await waiting is None


async def test_next_wait_by_the_system_clock_ends_by_itself() -> None:
    """A store of its own lives by the system's clock. [SCH-NEXT-WAIT]"""
    scheduler = MemoryScheduler()
    before = await scheduler.now()
    assert await scheduler.next_delivery(timedelta(milliseconds=5)) is None
    assert await scheduler.now() >= before + timedelta(milliseconds=5)
    await scheduler.make_due("w")
    await scheduler.wake_at(
        await taken(scheduler), await scheduler.now() + timedelta(milliseconds=5)
    )
    assert await scheduler.next_delivery(timedelta(seconds=30)) is not None


async def test_begin_gives_a_sleeper_no_earlier_than_its_due_instant(
    durable: MemoryDurable, clock: ManualClock
) -> None:
    """And the pass's clock is never behind it. [ANY-CLOCK] [DUR-PAUSE]"""
    await durable.arrive("w", "input", 1)
    due = clock.now() + timedelta(days=3, microseconds=1)
    await durable.pause(await begun(durable), due)
    waiting = asyncio.ensure_future(durable.begin(YEAR, BUDGET))
    await settled()
    clock.advance(timedelta(days=3))
    await settled()
    assert not waiting.done()
    clock.advance(timedelta(microseconds=1))
    [turn] = await waiting
    assert turn.holder.at == turn.delivery.due == due


async def test_watch_ends_with_the_wait(durable: MemoryDurable, clock: ManualClock) -> None:
    """[DUR-RESULT]"""
    watch = asyncio.ensure_future(durable.watch("w", YEAR))
    await settled()
    clock.advance(YEAR - SECOND)
    await settled()
    assert not watch.done()
    clock.advance(SECOND)
    await watch
    assert await durable.result("w") is None


# ------------------------------------------------------------------------ the queue and the catalog


async def test_oldest_goes_first_also_after_it_changed_its_mind(
    scheduler: MemoryScheduler, clock: ManualClock
) -> None:
    """An instant at which a workflow was once due counts no more. [SCH-NEXT-OLDEST]"""
    start = clock.now()
    for workflow in ("w", "v"):
        await scheduler.make_due(workflow)
    w, v = await taken(scheduler), await taken(scheduler)
    await scheduler.wake_at(w, start + 5 * SECOND)
    clock.advance(SECOND)
    await scheduler.make_due("w")
    await scheduler.wake_at(await taken(scheduler), start + 8 * SECOND)
    await scheduler.wake_at(v, start + 6 * SECOND)
    clock.advance(YEAR)
    assert [(await taken(scheduler)).workflow for _ in range(2)] == ["v", "w"]


async def test_a_worker_that_waits_hears_of_every_new_timer() -> None:
    """[DUR-BEGIN] Also of the one with which the queue tidies itself up, whichever that is."""
    durable, hour = MemoryDurable(), timedelta(hours=1)
    for number in range(150):
        await durable.arrive("w", "input", 1)
        (turn,) = await durable.begin(hour, hour)
        if number % 2:
            await durable.renew(turn)
        waiting = asyncio.create_task(durable.begin(hour, hour))
        for _ in range(5):
            await asyncio.sleep(0)
        await durable.pause(turn, await durable.scheduler.now() + timedelta(milliseconds=2))
        async with asyncio.timeout(20):
            assert await waiting
        await durable.delete("w")


async def test_second_instance_on_the_same_memory_sees_the_same(clock: ManualClock) -> None:
    """In the same queue, or only the records in another. [CKP-LOAD-SHARED] [SCH-QUEUE-NAMED]"""
    memory = Memory(clock)
    one, same, other = (
        MemoryDurable(memory=memory, queue=queue) for queue in ("one", "one", "other")
    )
    async with one, same, other:
        await one.prepare()
        await one.arrive("w", "input", 1)
        assert await other.begin(ZERO, BUDGET) == []
        turn = await begun(same)
        await other.deliver("w", 2)
        assert await other.begin(ZERO, BUDGET) == []
        await one.finish(turn, 3)
        assert (await other.result("w"), await other.begin(ZERO, BUDGET)) == (Finished(3), [])


async def test_contended_in_another_queue_comes_back_too(clock: ManualClock) -> None:
    """A release is a release in every queue. [DUR-BEGIN]"""
    memory = Memory(clock)
    one, other = (
        MemoryDurable(memory=memory, queue="one"),
        MemoryDurable(memory=memory, queue="other"),
    )
    await one.arrive("w", "input", 1)
    turn = await begun(one)
    await other.scheduler.make_due("w")
    waiting = asyncio.ensure_future(other.begin(YEAR, BUDGET))
    await settled()
    assert not waiting.done()
    await one.pause(turn, None)
    assert len(await waiting) == 1


async def test_workflows_are_listed_in_the_order_of_their_ids(
    durable: MemoryDurable, clock: ManualClock
) -> None:
    """[CAT-LIST]"""
    for workflow in ("b/2", "a/1", "b/1", "b/3"):
        await durable.arrive(workflow, "input", 1)
    await durable.begin(ZERO, BUDGET, limit=3)
    page = await durable.workflows(prefix="b/", limit=2)
    assert [one.workflow for one in page] == ["b/1", "b/2"]
    assert (page[0].held_until, page[0].attempt) == (clock.now() + LEASE, 1)
    assert [one.workflow for one in await durable.workflows(prefix="b/", after="b/2")] == ["b/3"]


async def test_sweep_leaves_what_is_due_in_another_queue(
    durable: MemoryDurable, clock: ManualClock
) -> None:
    """[CAT-SWEEP]"""
    for workflow in ("finished", "elsewhere"):
        await durable.arrive(workflow, "input", 1)
        await durable.finish(await begun(durable), 1)
    clock.advance(SECOND)
    await MemoryScheduler(durable.memory, queue="other").make_due("elsewhere")
    assert await durable.sweep(clock.now()) == 1
    assert [one.workflow for one in await durable.workflows()] == ["elsewhere"]


# ------------------------------------------------------------------------------ what is left behind


async def test_a_discarded_claim_takes_no_memory(checkpointer: MemoryCheckpointer) -> None:
    """Nor does the write of its pass, which is fenced. [CKP-DISCARD-UNKNOWN]"""
    holder = await claimed(checkpointer)
    await checkpointer.discard("w")
    with pytest.raises(Fenced, match=rf"token {holder.token} .*'w', writing 'k'"):
        await checkpointer.record(holder, "k", 1)
    assert repr(checkpointer.memory) == "<Memory of 0 workflows>"


async def test_the_turn_of_a_deleted_workflow_takes_no_memory(durable: MemoryDurable) -> None:
    """[DUR-DELETE]"""
    await durable.arrive("w", "input", 1)
    turn = await begun(durable)
    await durable.delete("w")
    await durable.pause(turn, turn.holder.at)
    await durable.fail(turn, "why", None)
    await durable.hand_back(turn, ZERO)
    assert repr(durable.memory) == "<Memory of 0 workflows>"


async def test_what_a_take_touches_does_not_grow_with_the_queue(
    scheduler: MemoryScheduler, clock: ManualClock
) -> None:
    """However often a workflow is renewed and woken, what is kept to find it stays small.

    Clauses: [SCH-NEXT-DEEP]
    """
    for number in range(20):
        await scheduler.make_due(f"w{number}")
    deliveries = [await taken(scheduler) for _ in range(20)]
    for _ in range(200):
        clock.advance(timedelta(milliseconds=1))
        for delivery in deliveries:
            await scheduler.renew(delivery)
            await scheduler.make_due(delivery.workflow)
    assert len(scheduler.memory._queue("default")._hints) < 200
    for delivery in deliveries:
        await scheduler.wake_at(delivery, clock.now() + YEAR)
    assert sorted([(await taken(scheduler)).workflow for _ in range(20)]) == sorted(
        delivery.workflow for delivery in deliveries
    )


async def test_a_wait_that_is_cancelled_takes_nothing_and_leaves_nothing_behind(
    scheduler: MemoryScheduler, clock: ManualClock
) -> None:
    """[SCH-READY-EVENTUALLY]"""
    waiting = asyncio.ensure_future(scheduler.next_delivery(YEAR))
    await settled()
    waiting.cancel()
    await scheduler.make_due("w")
    with pytest.raises(asyncio.CancelledError):
        await waiting
    assert (await taken(scheduler)).workflow == "w"
    assert not scheduler.memory._queue("default").sleepers
    assert not clock._subscribers


async def test_a_watch_sleeps_through_steps_and_leaves_nothing_behind(
    durable: MemoryDurable,
) -> None:
    """[DUR-RESULT]"""
    await durable.arrive("w", "input", 1)
    turn = await begun(durable)
    watch = asyncio.ensure_future(durable.watch("w", YEAR))
    await settled()
    await durable.checkpointer.record(turn.holder, "k", 1)
    await settled()
    assert not watch.done()
    await durable.finish(turn, None)
    await watch
    await durable.watch("w", YEAR)
    assert not durable.memory._watchers


# -------------------------------------------------------------------------- threads and event loops


def in_threads(count: int, work: Callable[[int], Coroutine[object, object, object]]) -> None:
    """Run the work in as many threads, each with an event loop of its own, and raise what any of
    them raised.
    """
    failures: list[BaseException] = []

    def run(number: int) -> None:
        try:
            asyncio.run(work(number))
        except BaseException as failure:
            failures.append(failure)

    threads = [threading.Thread(target=run, args=(number,)) for number in range(count)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    if failures:
        raise failures[0]


def test_hundred_threads_at_once_claim_record_and_apply_effects_once() -> None:
    """Exclusion and fencing hold across threads and event loops, and no effect is lost.

    Clauses: [CKP-CLAIM-ONE]
    """
    memory, tokens = Memory(), list[int]()

    def reserve(data: dict[str, object]) -> object:
        count = data.get("count", 0)
        assert isinstance(count, int)
        data["count"] = count + 1
        return count

    async def work(number: int) -> None:
        store = MemoryCheckpointer(memory)
        own = await store.claim(f"w{number}", BUDGET, BUDGET)
        shared = await store.claim("shared", BUDGET, BUDGET)
        assert own is not None
        if shared is not None:
            tokens.append(shared.token)
        assert (await store.record(own, "k", number)).first
        await store.transact(own, "effect", reserve)
        await store.append("inbox", number)

    in_threads(100, work)
    assert len(tokens) == 1
    inbox = asyncio.run(MemoryCheckpointer(memory).load("inbox"))
    assert (memory.data, sorted(inbox.values(), key=str)) == (
        {"count": 100},
        sorted(range(100), key=str),
    )
    assert list(inbox) == sorted(inbox)


def test_workers_in_several_threads_are_woken_by_another_one_and_share_the_work() -> None:
    """Each workflow is begun once, and a waiting `begin` is woken across event loops.

    Clauses: [SCH-NEXT-ONE] [SCH-NEXT-WAIT]
    """
    memory, finished = Memory(), list[str]()

    async def work(number: int) -> None:
        durable = MemoryDurable(memory=memory)
        if number == 0:
            for index in range(50):
                await durable.arrive(f"w{index}", "input", index)
            return
        while len(finished) < 50:
            for turn in await durable.begin(timedelta(milliseconds=50), BUDGET, limit=3):
                assert (await durable.finish(turn, "done")).first
                finished.append(turn.holder.workflow)

    in_threads(6, work)
    assert sorted(finished) == sorted(f"w{index}" for index in range(50))


def test_several_event_loops_one_after_the_other() -> None:
    """A loop that is closed keeps nothing of the store, and the next one may use it. [ANY-HOME]"""
    durable = MemoryDurable()
    for number in range(3):
        asyncio.run(durable.arrive("w", f"k{number}", number))
        [turn] = asyncio.run(durable.begin(SECOND, BUDGET))
        asyncio.run(durable.pause(turn, None))
    assert asyncio.run(durable.checkpointer.load("w")) == {"k0": 0, "k1": 1, "k2": 2}


def test_manual_clock_advanced_in_a_thread_wakes_a_sleeper_in_another_loop() -> None:
    """[SCH-NEXT-WAIT]"""
    clock = ManualClock(datetime(2024, 1, 1, tzinfo=UTC))
    durable = MemoryDurable(clock=clock)

    async def work() -> None:
        await durable.arrive("w", "input", 1)
        await durable.pause(await begun(durable), clock.now() + YEAR)
        waiting = asyncio.ensure_future(durable.begin(2 * YEAR, BUDGET))
        await settled()
        thread = threading.Thread(target=clock.advance, args=(YEAR,))
        thread.start()
        assert len(await waiting) == 1
        thread.join()

    asyncio.run(work())


@pytest.mark.parametrize("is_deleted", [True, False], ids=["deleted", "started again"])
async def test_the_late_wakeups_of_a_finished_run_leave_all_queues(is_deleted: bool) -> None:
    memory = Memory()
    home, *others = (MemoryDurable(memory=memory, queue=name) for name in "abc")
    await home.start_many([Start("w")])
    (turn,) = await home.begin(ZERO, BUDGET)
    await home.finish(turn, None)
    for store in others:
        await store.scheduler.make_due("w")

    await (home.delete("w") if is_deleted else home.deliver_or_start(Start("w"), 1))

    assert [await store.begin(ZERO, BUDGET) for store in others] == [[], []]
