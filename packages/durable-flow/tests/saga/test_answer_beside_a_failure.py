"""An answer to `finish_on` that races with a failure in its block counts, or is refused."""

import asyncio
from contextlib import suppress
from functools import partial

import pytest
from saga_shop import Checkout, each_cache, is_undone
from timed_family import ORDER
from timed_world import in_virtual_time, seconds

from durable_core import Cancelled, Finished, GiveUp, NotAsked, Retry, StepFailed
from durable_flow.runtime import answer, cancel, revive, signal
from durable_flow.saga import Undone

DECISION = "durable:undoing 1"
SHUT = "life:saga-shut:collected"


class Pickup(Checkout):
    """Mails beside `finish_on`. A clerk can answer at the last moment of the mail, which fails."""

    def __init__(self, beside, *, answers_in_mail=False):
        super().__init__()
        self.beside = beside
        self.answers_in_mail = answers_in_mail
        self.is_mail_down = True
        self.is_told_yes = None

    async def collect(self):
        try:
            self.is_told_yes = (await answer(self.store, ORDER, "collected", True)).first
        except NotAsked:
            self.is_told_yes = False

    async def mail(self) -> None:
        await asyncio.sleep(20)
        if self.answers_in_mail and self.is_told_yes is None:
            await self.collect()
        if self.is_mail_down:
            raise ConnectionError

    async def dispatch(self, run, saga):
        mail = run.step("mail", self.mail, retry=Retry(attempts=1))
        await self.beside(mail, saga.finish_on("collected", bool))

    def at_write(self, monkeypatch, key, *, before=None, after=None):
        """Awaits a function just before or after the worker first writes a key."""
        kind = type(self.store.checkpointer)
        record, pending = kind.record, [key]

        async def interrupted(checkpointer, holder, written, *args, **options):
            is_first = written in pending
            if is_first:
                pending.clear()
            if is_first and before:
                await before()
            recorded = await record(checkpointer, holder, written, *args, **options)
            if is_first and after:
                await after()
            return recorded

        monkeypatch.setattr(kind, "record", interrupted)


async def in_a_group(*calls):
    async with asyncio.TaskGroup() as group:
        for call in calls:
            group.create_task(call)


each_form = pytest.mark.parametrize("beside", [asyncio.gather, in_a_group])


@each_form
@each_cache
@in_virtual_time
async def test_an_accepted_answer_counts_and_a_retry_completes_the_block(beside, cache):
    """RUN-SAGA-ANSWER-FIRST"""
    shop = Pickup(beside, answers_in_mail=True)
    async with shop.worker(cache=cache):
        ended = await shop.start()
        assert shop.is_told_yes
        assert "ConnectionError" in ended.reason
        assert ended.saga is None
        shop.is_mail_down = False
        assert await revive(shop.store, ORDER)
        assert await shop.after(30) == Finished(None)
    assert shop.books == ("charge", "invoice")


@each_form
@pytest.mark.parametrize(
    ("key", "side", "counts"),
    [(SHUT, "before", True), (SHUT, "after", False), (DECISION, "after", False)],
)
@in_virtual_time
async def test_the_sender_and_the_worker_agree(beside, key, side, counts, monkeypatch):
    """RUN-SAGA-ANSWER-FIRST"""
    shop = Pickup(beside)
    shop.at_write(monkeypatch, key, **{side: shop.collect})
    await shop.run_order()
    assert shop.is_told_yes is counts
    assert shop.books == (("charge",) if counts else shop.REFUNDED)


@each_form
@pytest.mark.parametrize("counts", [True, False])
@pytest.mark.parametrize("is_mail_removed", [False, True])
@in_virtual_time
async def test_they_still_agree_after_a_crash(beside, counts, is_mail_removed, monkeypatch):
    """RUN-SAGA-ANSWER-FIRST: even if the next replay does not fail."""
    shop = Pickup(beside)
    has_stalled = asyncio.Event()

    async def stall():
        if not counts:
            await shop.collect()
        has_stalled.set()
        await asyncio.Event().wait()

    async def without_the_failure(mail, collected):
        with suppress(StepFailed):
            await mail
        await collected

    shop.at_write(monkeypatch, SHUT, before=shop.collect if counts else None, after=stall)
    async with shop.worker():
        await shop.start(0)
        await has_stalled.wait()
    if is_mail_removed:
        shop.beside = without_the_failure
    async with shop.worker():
        assert await shop.after(300) is not None
    assert shop.is_told_yes is counts
    assert ("refund" in shop.books) is not counts


@each_form
@each_cache
@in_virtual_time
async def test_a_workflow_that_catches_the_failure_replays_it(beside, cache):
    shop = Pickup(beside, answers_in_mail=True)

    @shop.define
    async def order(run):
        try:
            await shop.order(run)
        except* Undone:
            await shop.step(run, "apologize")
        except* StepFailed:
            await shop.step(run, "call")
        await run.sleep("rest", seconds(100))
        await shop.step(run, "close")

    async with shop.worker(cache=cache):
        assert await shop.start(200) == Finished(None)
    assert shop.books == ("charge", "call", "close")


@each_form
@pytest.mark.parametrize("request_", ["cancel", "deadline"])
@pytest.mark.parametrize("is_answer_first", [True, False])
@in_virtual_time
async def test_a_cancellation_before_the_answer_still_wins(beside, request_, is_answer_first):
    """RUN-SAGA-ANSWER-FIRST"""
    shop = Pickup(beside)

    async def mail() -> None:
        await asyncio.sleep(19)
        if is_answer_first:
            await shop.collect()
        await asyncio.sleep(0.2)
        if request_ == "cancel":
            await cancel(shop.store, ORDER)
        if not is_answer_first:  # as a joined client does, which cannot be refused
            await shop.store.arrive(ORDER, "collected", True)
        raise ConnectionError

    shop.mail = mail
    async with shop.worker():
        deadline = seconds(19.1) if request_ == "deadline" else None
        assert await shop.start(deadline=deadline) is not None
    assert ("refund" in shop.books) is not is_answer_first


async def in_a_shield(shop, run):
    picked_up = asyncio.shield(shop.order(run))
    with suppress(Cancelled):
        await run.awaiting("closed", bool)
    await picked_up


async def in_a_cleanup(shop, run):
    try:
        await run.awaiting("closed", bool)
    except Cancelled:
        await shop.order(run)


@pytest.mark.parametrize("place", [in_a_shield, in_a_cleanup])
@pytest.mark.parametrize("side", ["before", "after"])
@in_virtual_time
async def test_they_agree_on_a_wait_that_outlasts_a_cancellation(place, side, monkeypatch):
    """RUN-SAGA-ANSWER-FIRST"""
    shop = Pickup(asyncio.gather)
    shop.functions["order"] = partial(place, shop)

    async def dispatch(run, saga):
        async def screen():
            await run.sleep("screen", seconds(20))
            raise GiveUp("fraud")

        await asyncio.gather(screen(), saga.finish_on("collected", bool))

    async def collect_with_a_stall():
        """The clerk checks while the workflow waits, and writes while its block fails."""
        arrive = shop.store.arrive

        async def late(*args, **options):
            await may_write.wait()
            return await arrive(*args, **options)

        shop.store.arrive = late
        await shop.collect()

    async def let_it_write():
        may_write.set()
        await clerk

    may_write = asyncio.Event()
    shop.dispatch = dispatch
    shop.at_write(monkeypatch, SHUT, **{side: let_it_write})
    async with shop.worker():
        await shop.start(5)
        await shop.cancel(5)
        clerk = asyncio.create_task(collect_with_a_stall())
        assert await shop.after(100) is not None
    assert shop.is_told_yes is (side == "before")
    assert ("refund" in shop.books) is (side == "after")


async def in_a_race(run, saga):
    collected = asyncio.create_task(saga.finish_on("collected", bool))
    await run.awaiting("declined", bool)
    collected.cancel()
    raise GiveUp("declined")


async def decline_and_collect(send):
    shop = Checkout()
    shop.dispatch = in_a_race
    async with shop.worker():
        await shop.start(5)
    await send(shop.store, ORDER, "declined", True)
    assert (await send(shop.store, ORDER, "collected", True)).first
    async with shop.worker():
        return await shop.after(5), shop.books


@in_virtual_time
async def test_an_accepted_answer_that_loses_a_race_fails_the_workflow_without_a_refund():
    """RUN-SAGA-ANSWER-FIRST"""
    ended, books = await decline_and_collect(answer)
    assert "cancelled although the signal had come" in ended.reason
    assert books == ("charge",)


@in_virtual_time
async def test_twin_a_signal_that_loses_a_race_does_not_count():
    ended, books = await decline_and_collect(signal)
    assert is_undone(ended)
    assert books == Checkout.REFUNDED


@each_form
@in_virtual_time
async def test_twin_a_failure_without_an_answer_undoes_the_block(beside):
    shop = Pickup(beside)
    assert is_undone(await shop.run_order())
    await shop.collect()
    assert not shop.is_told_yes
    assert shop.books == shop.REFUNDED


@each_form
@in_virtual_time
async def test_twin_a_decision_that_follows_an_answer_stands(beside):
    """A stored history may have them in that order, and its refund may have begun."""
    shop = Pickup(beside)
    shop.down.add("refund")
    async with shop.worker():
        await shop.start()
    records = dict(await shop.records())
    await shop.store.delete(ORDER)
    records.pop(SHUT, None)
    for key, value in records.items():
        if key == DECISION:
            await shop.store.checkpointer.supply(ORDER, "collected", True)
        await shop.store.checkpointer.supply(ORDER, key, value)
    await shop.store.scheduler.make_due(ORDER)
    async with shop.worker():
        assert is_undone(await shop.repair())
    assert shop.books == shop.REFUNDED
