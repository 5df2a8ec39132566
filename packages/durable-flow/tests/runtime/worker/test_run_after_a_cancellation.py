"""What a run that a message begins gets from a cancelled run, and from one that has finished."""

from datetime import timedelta

import pytest
from combining import POLICIES, in_turn

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_core import Cancelled, Failed, Finished, NotAsked
from durable_flow.runtime import (
    Again,
    Run,
    Worker,
    cancel,
    last_told,
    result,
    revive,
    send,
    signal,
    start,
)

HOUR = timedelta(hours=1)
ID = "release/shop"
TIMED_OUT = Failed("its deadline has passed", cancelled=True)


async def release(run: Run) -> object:
    version = await run.input(str)
    await run.pending("starts", str, after=None)
    if version == "again":
        return Again("continued")
    try:
        await run.tell("state", version)
        await run.awaiting("built", bool)
    except Cancelled:
        if version == "slow":
            await run.sleep("cleanup", HOUR)
        raise
    if version == "unasked":
        return version
    return [version, await run.awaiting("approved", bool, timeout=timedelta(0), default=False)]


@pytest.fixture
def clock():
    return ManualClock()


@pytest.fixture
def store(clock):
    return MemoryDurable(clock=clock)


async def settle(store):
    await Worker(store).settle(release)
    return await result(store, ID)


async def finish(store):
    await settle(store)
    await signal(store, ID, "built", True)
    return await settle(store)


@pytest.mark.parametrize("has_begun", [False, True])
@pytest.mark.parametrize("once", [None, "approval 1"])
async def test_a_signal_of_a_cancelled_run_is_dropped(store, has_begun, once, caplog):
    """RUN-SEND-AFRESH"""
    await send(store, ID, "go", start="old")
    if has_begun:
        await settle(store)
    await signal(store, ID, "approved", True, once=once)
    await cancel(store, ID)
    await send(store, ID, "go", start="new")
    assert await finish(store) == Finished(["new", False])
    assert caplog.text.count("the signal 'approved' came before the cancellation") == 1


async def test_a_signal_after_the_message_is_for_the_new_run(store):
    await send(store, ID, "go", start="old")
    await settle(store)
    await cancel(store, ID)
    await send(store, ID, "go", start="new")
    await signal(store, ID, "approved", True)
    assert await finish(store) == Finished(["new", True])


async def test_a_run_that_finishes_passes_on_its_signals(store):
    await send(store, ID, "go", start="unasked")
    await settle(store)
    await signal(store, ID, "approved", True)
    await send(store, ID, "go", start="new")
    await signal(store, ID, "built", True)
    assert await finish(store) == Finished(["new", True])


@pytest.mark.parametrize("version", ["new", "again"])
async def test_the_deadline_of_a_cancelled_run_is_lifted(store, clock, version):
    """RUN-SEND-AFRESH"""
    await start(store, ID, "slow", deadline=HOUR)
    await settle(store)
    clock.advance(HOUR)
    await settle(store)
    await send(store, ID, "go", start=version)
    clock.advance(HOUR)
    assert await settle(store) is None
    assert isinstance(await finish(store), Finished)


async def test_a_deadline_stays_lifted_for_later_runs(store, clock):
    await start(store, ID, "old", deadline=HOUR)
    await cancel(store, ID)
    await send(store, ID, "go", start="unasked")
    await settle(store)
    await send(store, ID, "go", start="third")
    await finish(store)
    clock.advance(2 * HOUR)
    assert await finish(store) == Finished(["third", False])


async def test_a_run_that_finishes_passes_on_its_deadline(store, clock):
    await start(store, ID, "unasked", deadline=HOUR)
    await settle(store)
    await send(store, ID, "go", start="new")
    assert await finish(store) is None
    clock.advance(HOUR)
    assert await settle(store) == TIMED_OUT


async def test_a_cancel_covers_a_message_that_came_after_the_deadline(store, clock):
    await start(store, ID, "slow", deadline=HOUR)
    await settle(store)
    clock.advance(2 * HOUR)
    await send(store, ID, "go", start="new")
    await settle(store)
    await cancel(store, ID)
    clock.advance(HOUR)
    assert await settle(store) == TIMED_OUT


async def test_the_last_state_stays_readable_while_the_next_run_waits_for_a_worker(store):
    await send(store, ID, "go", start="old")
    await finish(store)
    await send(store, ID, "go", start="new")
    assert (await last_told(store, ID)).value == "old"


async def order(run: Run) -> object:
    """Returns the payments that the run has got. An "eager" run does not pack first."""
    given = await run.input(str | list[int])
    payments = given if isinstance(given, list) else []
    await run.pending("starts", str, after=None)
    if given != "eager":
        await run.sleep("pack", HOUR)
    if amount := await run.awaiting("paid", int, timeout=HOUR, default=0):
        await run.sleep("book", HOUR)
        return Again([*payments, amount])
    return payments


@in_turn(
    pytest.mark.parametrize(
        ("events", "payments"),
        [
            ("send work cancel 1 send", [1]),
            ("send work cancel 1 send 1", [1]),
            ("send work 1 cancel 1 send", [1]),
            ("send work 1 cancel send 1 1", [1]),
            ("send work 1 cancel send 2", [2]),
            ("send 1 cancel 2 send", [2]),
            ("send work 1 send cancel send", []),
            ("send work cancel send 1 cancel send", []),
            ("send work 1 cancel send 1 cancel send 1", [1]),
            ("send work cancel send 1 cancel 2 send", [2]),
            ("send work cancel send 1 work cancel send", []),
            ("eager work cancel 1 send", [1]),
            ("eager work cancel send 1", [1]),
            ("eager work 1 cancel send", []),
            ("eager work 1 cancel send 1", [1]),
            ("eager work 1 work cancel 1 send", []),
            ("eager work 1 work cancel send 1 1", [1]),
            ("eager work 1 work cancel 1 send 2", [2]),
            ("eager 1 cancel send 1", [1]),
        ],
        ids=str,
    ),
    POLICIES,
)
async def test_the_last_run_gets_each_of_its_payments_once(store, clock, policy, events, payments):
    """RUN-SEND-AFRESH: a number is a signal without `once`."""
    worker = Worker(store, cache=policy)
    for event in events.split():
        if event == "work":
            await worker.settle(order)
        elif event == "cancel":
            await cancel(store, ID)
        elif event.isdigit():
            await signal(store, ID, "paid", int(event))
        else:
            await send(store, ID, "go", start=event)
    for _ in range(8):
        await worker.settle(order)
        clock.advance(HOUR)
    assert await result(store, ID) == Finished(payments)


async def greet(run: Run) -> object:
    """Returns its input. A "loop" continues as new once, and leaves the inbox unread."""
    given = await run.input(str)
    if given == "loop":
        return Again("looped")
    await run.receive("message", str, after=None, limit=1)
    return given


async def greeted(store, policy=None):
    await Worker(store, cache=policy).settle({"release": greet})
    return await result(store, ID)


@pytest.mark.parametrize("is_moment", [False, True])
@pytest.mark.parametrize("old", [None, HOUR, 9 * HOUR])
@POLICIES
async def test_the_next_run_has_the_delay_of_its_message(store, clock, policy, old, is_moment):
    """RUN-SEND-OPTIONS: it counts from the message, however late the last run ends."""
    await start(store, ID, "old", delay=old)
    await greeted(store, policy)
    await cancel(store, ID)
    moment = await store.scheduler.now() + 3 * HOUR
    await send(store, ID, "go", start="new", delay=moment if is_moment else 3 * HOUR)
    for _ in range(2):
        clock.advance(HOUR)
        assert await greeted(store, policy) is None
        await send(store, ID, "wake up")
    clock.advance(HOUR)
    assert await greeted(store, policy) == Finished("new")


@pytest.mark.parametrize(("given", "end"), [("new", "new"), ("loop", "looped")])
async def test_the_next_run_does_not_wait_for_the_delay_of_a_cancelled_one(store, given, end):
    """RUN-SEND-OPTIONS"""
    await start(store, ID, "old", delay=HOUR)
    await cancel(store, ID)
    await send(store, ID, "go", start=given)
    assert await greeted(store) == Finished(end)


async def test_a_cancel_ends_the_delay_of_the_next_run(store):
    await start(store, ID, "old")
    await cancel(store, ID)
    await send(store, ID, "go", start="delayed", delay=HOUR)
    assert await greeted(store) is None
    await cancel(store, ID)
    await send(store, ID, "go", start="third")
    assert await greeted(store) == Finished("third")


async def test_the_run_for_an_unread_message_has_its_delay(store, clock):
    await send(store, ID, "go", start="old")
    await send(store, ID, "go", start="new", delay=HOUR)
    assert await greeted(store) is None
    clock.advance(HOUR)
    assert await greeted(store) == Finished("new")


async def test_twin_a_message_that_the_run_reads_neither_delays_nor_moves_it(store):
    await start(store, ID, "old")
    await send(store, ID, "go", start="new", delay=HOUR, queue="gpu")
    assert await greeted(store) == Finished("old")


@pytest.mark.parametrize("options", [{}, {"queue": "gpu"}])
async def test_twin_the_next_run_begins_in_the_same_queue(store, options, caplog):
    await start(store, ID, "old", queue="gpu")
    await cancel(store, ID)
    await send(store, ID, "go", start="new", **options)
    assert await greeted(store.in_queue("gpu")) == Finished("new")
    assert not caplog.messages


async def test_a_message_for_another_queue_is_refused_until_the_cancelled_run_has_ended(store):
    """RUN-SEND-QUEUE"""
    await start(store, ID, "old")
    await cancel(store, ID)
    with pytest.raises(NotAsked, match=f"'{ID}'.*cancelled.*'default'.*'gpu'.*Wait for its result"):
        await send(store, ID, "go", start="new", queue="gpu", once="1")
    assert (await greeted(store)).cancelled
    await send(store, ID, "go", start="new", queue="gpu", once="1")
    assert await greeted(store.in_queue("gpu")) == Finished("new")


async def send_for_another_queue(store, given):
    """The sender cannot know that the run will leave the second message unread."""
    await send(store, ID, "go", start="old")
    await send(store, ID, "go", start=given, queue="gpu")
    return await greeted(store)


@pytest.mark.parametrize(("given", "end"), [("new", "new"), ("loop", "looped")])
async def test_a_run_for_another_queue_fails_until_it_is_retried(store, given, end):
    """RUN-SEND-QUEUE-LATE"""
    failed = await send_for_another_queue(store, given)
    assert not failed.cancelled
    assert "queue='gpu'" in failed.reason
    assert f"durable retry {ID}" in failed.reason
    await revive(store, ID)
    assert await greeted(store) == Finished(end)


@pytest.mark.parametrize("options", [{"delay": 2 * HOUR}, {"queue": "gpu"}], ids=["delay", "queue"])
async def test_the_last_deadline_does_not_cancel_a_run_that_is_held_back(store, clock, options):
    """RUN-SEND-OPTIONS"""

    async def greeter(run):
        if await run.input(str) == "old":
            return await run.awaiting("built", bool)
        return await run.pending("greetings", str, after=None) and "greeted"

    await start(store, ID, "old", deadline=HOUR)
    await Worker(store).settle(greeter)
    await send(store, ID, "hello", start="new", **options)
    await signal(store, ID, "built", True)
    await Worker(store).settle(greeter)
    clock.advance(2 * HOUR)
    await revive(store, ID)
    await Worker(store).settle(greeter)
    assert await result(store, ID) == Finished("greeted")


async def test_a_childs_run_for_another_queue_is_moved_and_not_retried(store):
    async def parent(run):
        return await run.child("build", ID, "old", returns=object)

    async def child(run):
        if await run.input(str) == "old":
            return await run.awaiting("built", bool)
        return await run.pending("greetings", str, after=None) and "greeted"

    functions = {"parent": parent, "release": child}
    await start(store, "parent/1")
    await Worker(store).settle(functions)
    await send(store, ID, "hello", start="new", queue="gpu")
    await signal(store, ID, "built", True)
    await Worker(store).settle(functions)
    assert "durable retry" not in (await result(store, ID)).reason
    await cancel(store, ID)
    await Worker(store).settle(functions)
    await send(store, ID, "hello", start="new", queue="gpu")
    await Worker(store.in_queue("gpu")).settle(functions)
    assert await result(store, ID) == Finished("greeted")


async def test_a_run_for_another_queue_is_cancelled_and_sent_there(store):
    await send_for_another_queue(store, "new")
    await cancel(store, ID)
    assert (await greeted(store)).cancelled
    await send(store, ID, "go", start="new", queue="gpu")
    assert await greeted(store.in_queue("gpu")) == Finished("new")


@pytest.mark.parametrize("tags", [{"plan": "paid"}, {}])
async def test_the_next_run_has_the_tags_of_its_message(store, tags):
    """RUN-SEND-OPTIONS"""
    await send(store, ID, "go", start="old", tags={"plan": "free", "by": "ada"})
    await settle(store)
    await cancel(store, ID)
    await send(store, ID, "go", start="new", tags=tags)
    assert await finish(store) == Finished(["new", False])
    assert await store.tags_of(ID) == tags


async def test_the_next_run_has_the_priority_of_its_message(store, clock):
    """RUN-SEND-OPTIONS"""
    await send(store, ID, "go", start="old")
    await settle(store)
    await cancel(store, ID)
    await send(store, ID, "go", start="new", ahead=HOUR)
    await settle(store)
    await send(store, "other", "go", start="earlier")
    clock.advance(HOUR / 2)
    await send(store, ID, "more")
    assert (await store.scheduler.next_delivery(timedelta(0))).workflow == ID


async def test_a_deadline_covers_a_signal_that_came_during_the_last_step(store, clock):
    """RUN-SEND-AFRESH"""

    async def build() -> None:
        await signal(store, ID, "approved", True)
        clock.advance(timedelta(seconds=2))

    async def undo() -> None:
        await send(store, ID, "go", start="new")

    async def overdue_release(run):
        if await run.input(str) == "old":
            try:
                await run.step("build", build)
                await run.sleep("rest", HOUR)
            finally:
                await run.step("undo", undo)
        await run.pending("starts", str, after=None)
        return await run.awaiting("approved", bool, timeout=timedelta(0), default=False)

    await start(store, ID, "old", deadline=timedelta(seconds=1))
    await Worker(store).settle(overdue_release)
    assert await result(store, ID) == Finished(False)
