"""Signals are kept until the workflow reads them, answer one wait each, and start nothing."""

import asyncio
import random
from datetime import datetime, timedelta
from zoneinfo import ZoneInfo

import pytest
from workbench import Workbench

from durable_conformance.testing import ManualClock, MemoryDurable
from durable_core import (
    Failed,
    Finished,
    GiveUp,
    NotAsked,
    NotEncodable,
    Recorded,
    SizeLimits,
    TooLarge,
    set_limits,
)
from durable_flow.runtime import Again, Run, Worker, delete, revive, send, signal, start, status
from durable_flow.runtime.history.signals import signals_in

DAY = timedelta(days=1)


class World(Workbench):
    """It has one workflow: `w`."""

    async def work(self, body, days=0):
        await self.settle_rounds(body, days + 1, DAY)
        return await self.result("w")

    def before(self, monkeypatch, owner, method, interruption):
        """Lets something happen just before the next call of a method."""
        real = getattr(owner, method)

        async def interrupted(*arguments, **options):
            monkeypatch.setattr(owner, method, real)
            await interruption()
            return await real(*arguments, **options)

        monkeypatch.setattr(owner, method, interrupted)


@pytest.fixture(params=["memory", "split"])
def world(request):
    return World(is_split=request.param == "split")


async def monthly(run: Run):
    """Asks under the same key in each life."""
    paid = await run.input(list[int])
    paid.append(await run.awaiting("paid", int))
    await run.sleep("a month", DAY)
    return paid if len(paid) == 3 else Again(paid)


async def late(run: Run):
    """Asks in its third life only."""
    life = await run.input(int)
    await run.sleep("a month", DAY)
    return await run.awaiting("paid", int) if life == 3 else Again(life + 1)


async def test_an_early_signal_is_kept_across_again(world, caplog):
    """RUN-SIGNAL: a repeat changes nothing, and another value is not the first."""
    await start(world.store, "w", 1)
    for _ in range(2):
        assert await signal(world.store, "w", "paid", 7) == Recorded(7, True)
        await world.work(late)
    assert await signal(world.store, "w", "paid", 8) == Recorded(7, False)
    assert await world.work(late, days=2) == Finished(7)
    assert await signal(world.store, "w", "paid", 7) == Recorded(7, True)
    assert not caplog.text


@pytest.mark.parametrize("has_unread_message", [False, True])
async def test_each_id_answers_one_life(world, has_unread_message):
    """RUN-SIGNAL: in order, however often it is repeated, and also behind a message that keeps the
    inbox from shrinking.
    """
    await start(world.store, "w", [])
    if has_unread_message:
        await send(world.store, "w", "hello")
    for amount in (10, 20, 10):
        assert (await signal(world.store, "w", "paid", amount, once=f"event {amount}")).first
    await world.work(monthly)
    await signal(world.store, "w", "paid", 10, once="event 10")
    assert await world.work(monthly, days=3) is None
    await signal(world.store, "w", "paid", 20, once="event 30")
    assert await world.work(monthly, days=1) == Finished([10, 20, 20])
    assert ("hello" in (await world.store.checkpointer.load("w")).values()) is has_unread_message


async def test_a_signal_that_was_read_does_not_answer_the_next_life(world):
    """RUN-SIGNAL: nor does its repeat, and nothing of it stays."""
    await start(world.store, "w", [])
    await signal(world.store, "w", "paid", 1)
    await world.work(monthly)
    await signal(world.store, "w", "paid", 1)
    await world.work(monthly, days=3)
    assert list(await world.store.checkpointer.load("w")) == ["input", "life:"]


async def test_signals_and_messages_do_not_disturb_each_other(world, caplog):
    """RUN-SIGNAL: `receive` sees no signal, and `Again` keeps one that lies before a message that
    was read.
    """

    async def chat(run: Run):
        heard = await run.input(list[str])
        heard += [entry.value for entry in await run.receive("next", str, after=None, limit=1)]
        return Again(heard) if len(heard) < 3 else [*heard, await run.awaiting("paid", int)]

    await start(world.store, "w", [])
    await send(world.store, "w", "a")
    await signal(world.store, "w", "paid", 1)
    await send(world.store, "w", "b")
    await send(world.store, "w", "c")
    await signal(world.store, "w", "typo", 2)
    assert await world.work(chat) == Finished(["a", "b", "c", 1])
    assert caplog.messages == ["w: ended, and never read the signal 'typo'"]


@pytest.mark.parametrize("moment", ["carrier", "restart", "crash"])
async def test_a_signal_that_races_with_again_is_kept(world, monkeypatch, moment):
    """RUN-SIGNAL: it comes after the worker's last look, before or after the carrier is written,
    and the worker may die there.
    """
    await start(world.store, "w", [])
    await send(world.store, "w", "unread, so that the spent signal stays behind it")
    for amount in (1, 2):
        await signal(world.store, "w", "paid", amount, once=str(amount))
    await world.work(monthly)

    async def webhook():
        await signal(world.store, "w", "paid", 3, once="3")
        if moment == "crash":
            await world.store.checkpointer.release(holders[0])

    holders, begin = [], world.store.begin

    async def noting(*arguments, **options):
        turns = await begin(*arguments, **options)
        holders.extend(turn.holder for turn in turns)
        return turns

    monkeypatch.setattr(world.store, "begin", noting)
    world.before(
        monkeypatch,
        world.store.checkpointer if moment == "carrier" else world.store,
        "record" if moment == "carrier" else "restart",
        webhook,
    )
    assert await world.work(monthly, days=4) == Finished([1, 2, 3])


async def test_a_signal_starts_no_workflow(world):
    """RUN-SIGNAL: not an unknown one, and not one that has finished and was swept."""

    async def order(run: Run):
        return await run.awaiting("paid", bool)

    await start(world.store, "w")
    await signal(world.store, "w", "paid", True)
    assert await world.work(order) == Finished(True)
    with pytest.raises(NotAsked, match="'shipped': its state is finished"):
        await signal(world.store, "w", "shipped", True)
    assert await world.whole.sweep(world.clock.now()) == 1
    with pytest.raises(NotAsked, match="there is no workflow 'w'"):
        await signal(world.store, "w", "paid", True)
    assert await world.whole.workflows() == []


@pytest.mark.parametrize("meanwhile", ["nothing", "revived", "deleted"])
async def test_a_failed_workflow_keeps_a_signal(world, monkeypatch, meanwhile):
    """RUN-SIGNAL: also if it is revived at that moment; if it is deleted, nothing stays."""

    async def broken(run: Run):
        raise GiveUp("a bug")

    async def fixed(run: Run):
        return await run.awaiting("paid", bool)

    async def operator():
        if meanwhile == "revived":
            await revive(world.store, "w")
            await world.work(fixed)
        elif meanwhile == "deleted":
            await delete(world.store, "w")

    await start(world.store, "w")
    assert await world.work(broken) == Failed("a bug")
    world.before(monkeypatch, world.store.checkpointer, "append", operator)
    if meanwhile == "deleted":
        with pytest.raises(NotAsked, match="there is no workflow"):
            await signal(world.store, "w", "paid", True)
        assert await world.whole.workflows() == []
    else:
        await signal(world.store, "w", "paid", True)
        assert await revive(world.store, "w") is (meanwhile == "nothing")
        assert await world.work(fixed) == Finished(True)


async def test_a_mistyped_signal_can_be_corrected():
    """RUN-SIGNAL: it is refused if the workflow waits already, and else shown as the reason of a
    retry.
    """
    world = World(is_split=False)
    await start(world.store, "w", [])
    await signal(world.store, "w", "paid", "ten")
    await world.work(monthly)
    assert "send a corrected one" in (await status(world.store, "w")).reason
    await signal(world.store, "w", "paid", 10)
    await world.work(monthly, days=1)
    with pytest.raises(NotAsked, match="has to be of type int"):
        await signal(world.store, "w", "paid", "twenty", once="event")
    assert (await world.store.checkpointer.load("w"))["input"] == [10]


async def test_a_signal_wins_against_a_timeout_that_is_not_recorded_yet(world):
    """RUN-SIGNAL: also one that comes during the pass. After the default it is too late."""

    async def pay() -> None:
        await signal(world.store, "w", "paid", True)

    async def order(run: Run):
        await run.step("pay", pay)
        world.clock.advance(timedelta(seconds=1))
        return [
            await run.awaiting(key, bool, timeout=timedelta(microseconds=1), default=False)
            for key in ("paid", "packed")
        ]

    await start(world.store, "w")
    assert await world.work(order, days=2) == Finished([True, False])
    assert await signal(world.store, "w", "packed", True) == Recorded(False, False)


async def test_a_message_cannot_pose_as_a_signal(world):
    """RUN-SIGNAL: `send` often carries what a user typed."""
    await start(world.store, "w")
    with pytest.raises(NotEncodable, match="reserved for signals"):
        await send(world.store, "w", {"durable:signal": "approved", "value": True, "has_id": False})


@pytest.mark.parametrize("during_the_last_step", [False, True])
async def test_again_says_which_answer_it_discards(world, caplog, during_the_last_step):
    """RUN-EARLY: the answer of `arrive` does not reach the next life, and no renamed step is
    blamed.
    """

    async def webhook() -> None:
        await world.store.arrive("w", "paid", 1)

    async def subscription(run: Run):
        if await run.input(int) == 2:
            return await run.awaiting("paid", int)
        if during_the_last_step:
            await run.step("remind", webhook)
        return Again(2)

    await start(world.store, "w", 1)
    if not during_the_last_step:
        await webhook()
    assert await world.work(subscription) is None
    (line,) = caplog.messages
    assert line.startswith("w: Again discarded the unread answer 'paid'.")


@pytest.mark.parametrize(
    "seed",
    [
        *range(2),
        *(pytest.param(n, marks=pytest.mark.slow) for n in range(2, 10)),
    ],
)
async def test_signals_are_queues_whatever_the_body_reads(world, monkeypatch, seed):
    """RUN-SIGNAL: each life reads a random key and perhaps a message, and restarts fail at
    random.
    """
    chance = random.Random(seed)
    plan = [(chance.choice("ab"), chance.random() < 0.4) for _ in range(12)]

    async def body(run: Run):
        got = await run.input(list[str])
        key, reads_inbox = plan[len(got)]
        if reads_inbox:
            await run.pending("news", int, after=None, limit=1)
        got.append(await run.awaiting(key, str))
        return got if len(got) == len(plan) else Again(got)

    restart = world.store.restart

    async def unreliable(turn, value, *, after):
        if chance.random() < 0.3:
            return await world.store.hand_back(turn, timedelta(0))
        return await restart(turn, value, after=after)

    monkeypatch.setattr(world.store, "restart", unreliable)
    await start(world.store, "w", [])
    expected = [f"{key} {number}" for number, (key, _) in enumerate(plan)]
    unsent = {key: [value for value in expected if value[0] == key] for key in "ab"}
    while keys := [key for key, values in unsent.items() if values]:
        if chance.random() < 0.3:
            await world.work(body)
        if chance.random() < 0.4:
            await send(world.store, "w", 1)
        key = chance.choice(keys)
        value = unsent[key].pop(0)
        await signal(world.store, "w", key, value, once=value)
    assert await world.work(body) == Finished(expected)


async def test_a_signal_that_loses_a_race_is_kept(world):
    """RUN-SIGNAL: the timer was due as well, and whichever wins, the body counts the signal
    once.
    """

    async def poller(run: Run):
        lives, pokes = await run.input(tuple[int, int])
        poke, timer = (
            asyncio.create_task(run.awaiting("poke", int)),
            asyncio.create_task(run.sleep("timer", DAY)),
        )
        done, pending = await asyncio.wait((poke, timer), return_when=asyncio.FIRST_COMPLETED)
        for task in pending:
            task.cancel()
        pokes += poke.result() if poke in done else 0
        return pokes if lives == 4 else Again((lives + 1, pokes))

    await start(world.store, "w", (1, 0))
    await world.work(poller)
    await signal(world.store, "w", "poke", 1)
    assert await world.work(poller, days=5) == Finished(1)


async def test_a_signal_keeps_its_typed_value(world):
    """RUN-SIGNAL: with its time zone, also when `Again` has to move it past a message."""
    due = datetime(2027, 3, 1, tzinfo=ZoneInfo("Europe/Berlin"))
    got = []

    async def body(run: Run):
        if await run.pending("news", str, after=None):
            return Again(None)
        return got.append(await run.awaiting("due", datetime))

    await start(world.store, "w")
    for _ in range(2):
        assert (await signal(world.store, "w", "due", due)).first
    await send(world.store, "w", "hello")
    await world.work(body)
    assert [(moment, moment.tzinfo) for moment in got] == [(due, due.tzinfo)]


@pytest.fixture
def clock():
    return ManualClock()


@pytest.fixture
def store(clock):
    return MemoryDurable(clock=clock)


async def test_a_signal_that_loses_to_a_rival_is_kept_for_a_later_wait(store, monkeypatch):
    await start(store, "w")
    await Worker(store).settle(lambda run: run.awaiting("ok", str))
    arrive = store.arrive

    async def arrive_second(workflow, key, value, **options):
        await arrive(workflow, key, "rival")
        return await arrive(workflow, key, value, **options)

    monkeypatch.setattr(store, "arrive", arrive_second)
    assert await signal(store, "w", "ok", "mine") == Recorded("rival", first=False)
    assert [one.value for one in signals_in(await store.checkpointer.load("w"))] == ["mine"]


async def test_a_late_signal_that_is_too_large_is_refused_only_if_it_is_awaited(store, clock):
    async def body(run):
        await run.awaiting("ok", str, timeout=DAY, default="no")
        await run.sleep("pause", DAY)
        await asyncio.gather(run.awaiting("ok", str), run.awaiting("other", str))

    async def next_day():
        await Worker(store).settle(body)
        clock.advance(DAY)
        await Worker(store).settle(body)

    set_limits(store, SizeLimits(value=200))
    fits_unwrapped = "x" * 190
    await start(store, "w")
    await next_day()
    assert await signal(store, "w", "ok", fits_unwrapped) == Recorded("no", first=False)
    await next_day()
    with pytest.raises(TooLarge) as refused:
        await signal(store, "w", "ok", fits_unwrapped)
    assert refused.value.key == "ok"
