"""Workflows in which a cancellation meets a call in an unusual place."""

import asyncio
import sys
from contextlib import suppress
from dataclasses import replace
from datetime import timedelta
from itertools import count
from unittest import mock

import pytest
from orders import HOUR, ORDER, Orders

from durable_core import (
    Cancelled,
    Failed,
    Finished,
    OutcomeUnknown,
    Retry,
    Run,
    SizeLimits,
    cancel,
    keys,
    set_limits,
    start,
)
from durable_core._engine.cancellation import shields
from durable_core._engine.cancellation.cancellation import Cancellation
from durable_core._engine.cancellation.reactions import Reactions
from durable_core._engine.cancellation.readers import Readers
from durable_core._engine.cancellation.strays import Strays
from durable_core.execution import ALIVE, BUDGET, resume
from durable_core.history._order import Event, StoredOrder

CANCELLED = Failed("enough", cancelled=True)


@pytest.fixture
def shop():
    return Orders()


async def cancelled(shop, order):
    """Cancels an order, which need not have had a pass, and returns how it ends."""
    await start(shop.store, ORDER)
    await cancel(shop.store, ORDER, "enough")
    return await shop.work(order)


async def test_a_running_step_function_still_makes_its_own_calls(shop):
    """RUN-CANCEL"""

    async def order(run: Run):
        async def pack() -> None:
            await cancel(shop.store, ORDER, "enough")
            shop.clock.advance(timedelta(seconds=10))  # so the next call looks for that
            await shop.step(run, "label")

        await run.step("pack", pack)
        await shop.step(run, "ship")

    assert await shop.run(order) == CANCELLED
    assert shop.done == ["label"]


async def test_a_shielded_step_does_not_begin_after_the_function_has_ended(shop):
    """RUN-CANCEL-BRANCHES"""

    async def order(run: Run):
        mail = asyncio.shield(shop.step(run, "mail"))
        await run.awaiting("approved", bool)
        await mail

    assert await cancelled(shop, order) == CANCELLED
    assert shop.done == []


async def test_a_wait_in_a_cleanup_does_not_get_what_another_branch_has_overlooked(shop):
    """RUN-CANCEL-RACE"""

    async def order(run: Run):
        async def race():
            await asyncio.wait([asyncio.ensure_future(run.awaiting("paid", bool))])

        async def reserve():
            try:
                await run.awaiting("packed", bool)
            finally:
                await run.sleep("grace", HOUR)
                await shop.step(run, "release")

        async with asyncio.TaskGroup() as group:
            group.create_task(race())
            await asyncio.sleep(0)
            group.create_task(reserve())

    assert await cancelled(shop, order) == CANCELLED
    assert shop.done == ["release"]


async def test_no_step_of_a_shielded_each_runs_once_one_is_chosen(shop):
    """RUN-CANCEL"""

    async def order(run: Run):
        await asyncio.shield(run.each("notice", shop.do, ["mail", "text"]))

    assert await cancelled(shop, order) == CANCELLED
    assert shop.done == []


async def test_a_trial_runs_no_cleanup_step_that_has_a_result(shop):
    """RUN-ADDED-SKIP"""

    async def nothing() -> None:
        pass

    async def old(run: Run):
        await shop.step(run, "charge")
        await run.awaiting("shipped", bool)

    async def new(run: Run):
        await run.step("rent", nothing)
        try:
            await run.step("train", nothing)
        finally:
            await shop.step(run, "give back")

    await shop.run(old)
    assert await cancelled(shop, new) == CANCELLED
    assert shop.done == ["charge"]


async def test_a_history_at_its_limit_still_takes_a_cleanup(shop):
    """RUN-SIZE"""

    async def order(run: Run):
        await shop.step(run, "charge")
        try:
            await run.awaiting("shipped", bool)
        except Cancelled:
            await shop.step(run, "refund")
            raise

    await shop.run(order)
    set_limits(shop.store, SizeLimits(records=len(await shop.records())))
    assert await cancelled(shop, order) == CANCELLED
    assert shop.done == ["charge", "refund"]


async def test_code_that_cannot_parse_a_record_leaves_the_cleanup_to_code_that_can(shop):
    """RUN-CANCEL-FAILED"""

    async def outdated(run: Run):
        await shop.step(run, "quote", returns=int)

    async def current(run: Run):
        await shop.step(run, "quote")
        await shop.step(run, "charge")
        try:
            await run.awaiting("shipped", bool)
        except Cancelled:
            await shop.step(run, "refund")
            raise

    await shop.run(current)
    await cancel(shop.store, ORDER, "enough")
    await shop.work(outdated, hours=1)
    assert await shop.work(current) == CANCELLED
    assert shop.done == ["quote", "charge", "refund"]


async def test_the_function_of_a_cleanup_step_makes_its_own_calls(shop):
    """RUN-CANCEL-CLEANUP"""

    async def order(run: Run):
        async def tidy() -> None:
            await shop.step(run, "unlock")

        try:
            pass
        finally:
            await run.step("tidy", tidy)
        await shop.step(run, "ship")

    assert await cancelled(shop, order) == CANCELLED
    assert shop.done == ["unlock"]


@pytest.mark.skipif(sys.version_info < (3, 12), reason="tasks start eagerly from 3.12 on")
async def test_an_eager_task_of_a_cleanup_is_protected(shop):
    """RUN-CANCEL-CLEANUP: also if its creator is a task that a cleanup has created."""

    async def tidy(run: Run):
        await asyncio.sleep(0)  # from here on, no frame shows the `finally`
        await asyncio.gather(shop.step(run, "unlock"), shop.step(run, "release"))

    async def order(run: Run):
        try:
            pass
        finally:
            await asyncio.create_task(tidy(run))
        await shop.step(run, "ship")

    asyncio.get_running_loop().set_task_factory(asyncio.eager_task_factory)
    assert await cancelled(shop, order) == CANCELLED
    assert shop.done == ["unlock", "release"]


@pytest.mark.parametrize("around", [asyncio.ensure_future, asyncio.shield])
async def test_it_reaches_a_function_through_a_task_that_waits_at_an_event(shop, around):
    """RUN-CANCEL-BRANCHES, RUN-CANCEL-SHIELD-OUTSIDE"""

    async def order(run: Run):
        async def wait():
            try:
                await asyncio.Event().wait()
            except Cancelled:
                await shop.step(run, "release")
                raise

        _paid = around(run.awaiting("paid", bool))
        await asyncio.create_task(wait())

    assert await cancelled(shop, order) == CANCELLED
    assert shop.done == ["release"]


async def test_two_cleanups_that_wait_for_one_future_are_both_cut_short(shop, caplog):
    """RUN-CANCEL-BRANCHES"""

    async def order(run: Run):
        released = asyncio.Future()

        async def rent(name):
            try:
                await run.awaiting(name, bool)
            except Cancelled:
                await released

        await asyncio.gather(rent("a"), rent("b"))

    assert await cancelled(shop, order) == CANCELLED
    assert caplog.text.count("its cleanup is cut short") == 2
    assert "ERROR" not in caplog.text


async def test_two_branches_that_await_one_shield_both_get_it(shop, caplog):
    """RUN-CANCEL-SHIELD-OUTSIDE"""

    async def order(run: Run):
        paid = asyncio.shield(run.awaiting("paid", bool))

        async def rent(name):
            try:
                await paid
            except Cancelled:
                await shop.step(run, f"return {name}")
                raise

        await asyncio.gather(rent("a"), rent("b"))

    assert await cancelled(shop, order) == CANCELLED
    assert sorted(shop.done) == ["return a", "return b"]
    assert not caplog.messages


async def test_it_lands_inside_a_shield_that_nobody_awaits(shop):
    """RUN-CANCEL-SHIELD-OUTSIDE: the function awaits the task itself."""

    async def order(run: Run):
        paid = asyncio.ensure_future(run.awaiting("paid", bool))
        _shield = asyncio.shield(paid)
        _shipped = asyncio.shield(run.awaiting("shipped", bool))  # so the order is recorded
        try:
            await paid
        except Cancelled:
            await shop.step(run, f"release, ended: {paid.done()}")
            raise

    assert await cancelled(shop, order) == CANCELLED
    assert shop.done == ["release, ended: True"]
    events = [entry.event for entry in StoredOrder(ORDER, await shop.records()).entries]
    assert events.count(Event("returned", "paid")) == 1


async def test_a_function_that_has_ended_waits_for_only_so_many_shielded_steps(
    shop, monkeypatch, caplog
):
    """RUN-CANCEL-SHIELD-BESIDE"""
    monkeypatch.setattr(shields, "_MOST_BESIDE", 3)

    async def order(run: Run):
        async def renew():
            await run.sleep("pause", HOUR)
            for number in count():
                await shop.step(run, f"renew {number}")

        _shield = asyncio.shield(renew())
        await run.awaiting("paid", bool)

    await start(shop.store, ORDER)
    await shop.work(order, hours=1)
    await cancel(shop.store, ORDER, "enough")
    assert await shop.work(order) == CANCELLED
    assert 3 <= len(shop.done) <= 4
    assert "leaves a shielded branch unfinished" in caplog.text


async def test_a_function_may_catch_it_from_a_task_whose_creator_is_gone(shop, caplog):
    """RUN-CANCEL-BRANCHES, RUN-CANCEL-WENT-ON"""

    async def order(run: Run):
        tasks = []

        async def spawn():
            tasks.append(asyncio.ensure_future(run.awaiting("paid", bool)))

        await asyncio.create_task(spawn())
        with suppress(Cancelled):
            await tasks[0]
        return await shop.step(run, "release")

    assert await cancelled(shop, order) == Finished("release")
    assert not caplog.messages


async def test_an_error_after_a_step_was_given_up_fails_the_workflow(shop):
    """RUN-CANCEL-GIVE-UP: there is no failure of that step to void."""

    async def order(run: Run):
        try:
            await shop.step(run, "ship")
        except Cancelled as error:
            raise LookupError("no receipt") from error

    await start(shop.store, ORDER)
    await cancel(shop.store, ORDER, "enough")
    await cancel(shop.store, ORDER, give_up="ship")
    assert "no receipt" in (await shop.work(order)).reason


async def test_a_trial_skips_no_step_whose_outcome_is_unknown(shop):
    """RUN-ADDED-SKIP: so it gets to the step that was added for that case."""
    began = asyncio.Event()

    async def nothing() -> None:
        pass

    async def pay() -> None:
        began.set()
        await asyncio.Event().wait()

    async def old(run: Run, added=()):
        await shop.step(run, "reserve")
        is_paid = False
        with suppress(OutcomeUnknown):
            await run.step("pay", pay, at_most_once=True)
            is_paid = True
        if not is_paid:
            for name in added:
                await run.step(name, nothing)
            await shop.step(run, "ask the bank")
        try:
            await run.awaiting("shipped", bool)
        except Cancelled:
            await shop.step(run, "refund")
            raise

    async def new(run: Run):
        await run.step("audit", nothing)
        await old(run, ["alert"])

    checkpointer = shop.store.checkpointer
    await start(shop.store, ORDER)
    holder = await checkpointer.claim(ORDER, BUDGET, ALIVE)
    crashing = asyncio.create_task(resume(checkpointer, holder, old))
    await began.wait()
    crashing.cancel()
    await asyncio.wait([crashing])
    await checkpointer.release(holder)
    assert await shop.work(old, hours=1) is None
    assert await cancelled(shop, new) == CANCELLED
    assert (await shop.records())[keys.SKIPPED]["steps"] == ["audit", "alert"]
    assert shop.done == ["reserve", "ask the bank", "refund"]


async def test_the_failure_of_a_cleanup_step_is_handled_although_history_lies_ahead(shop):
    """RUN-ADDED-FAILURE: after `Cancelled`, no retry would get to that history."""

    async def old(run: Run):
        await shop.step(run, "charge")
        await run.awaiting("shipped", bool)

    async def new(run: Run):
        try:
            await shop.step(run, "score")
        except Cancelled:
            try:
                await shop.step(run, "release")
            except ConnectionError:
                await shop.step(run, "alert")
            raise

    await shop.run(old, release=1)
    assert await cancelled(shop, new) == CANCELLED
    assert shop.done == ["charge", "alert"]


def test_a_step_from_before_the_notice_may_have_been_compensated():
    """RUN-CANCEL-DEADLINE: nobody has seen the calls that followed it."""
    assert Reactions().has_acted_on("refund")


async def test_the_exception_of_a_task_that_nobody_has_watched_counts_as_raised():
    """RUN-CANCEL-WENT-ON: in doubt there is no warning."""
    task = asyncio.Future()
    task.set_exception(Cancelled(ORDER, "paid", "enough"))
    assert Readers().was_raised(task)
    task.exception()


async def test_a_branch_that_awaits_nothing_becomes_a_stray_too():
    """RUN-CANCEL-BRANCHES"""
    strays, task = Strays(Readers()), asyncio.current_task()
    strays.begin([task])
    assert strays.is_stray(task)


async def test_only_shielded_calls_are_next_at_the_gate_while_a_cleanup_waits(shop, monkeypatch):
    """RUN-CANCEL-BRANCHES: a replay asks this before it fires a timer."""
    release, forecasts = Cancellation.release, []

    def watched(self, at_gate, branches):
        if self.is_delivered and shop.tried["return a"] and "return a" not in shop.done:
            forecasts.append(({call.key for call in at_gate}, self.next_released(at_gate)))
        return release(self, at_gate, branches)

    async def order(run: Run):
        async def rent(name):
            try:
                await run.awaiting(name, bool)
            finally:
                await shop.step(run, f"return {name}", retry=Retry(attempts=3))

        async def renew():
            await run.sleep("pause", HOUR / 2)
            for number in range(10):
                await shop.step(run, f"renew {number}")

        renting = asyncio.gather(rent("a"), rent("b"))
        _shield = asyncio.shield(renew())
        await renting

    monkeypatch.setattr(Cancellation, "release", watched)
    shop.outages["return a"] = 2
    await start(shop.store, ORDER)
    await shop.work(order, hours=1)  # a shield has to begin before the cancellation
    assert await cancelled(shop, order) == CANCELLED
    at_gate, released = forecasts[0]
    assert (len(at_gate), at_gate - set(released)) == (2, {"b"})


async def test_a_late_check_of_a_cleanup_step_leaves_the_store_alone(shop, monkeypatch):
    """RUN-CANCEL-CLEANUP, RUN-CLOSED"""
    check, checked = Cancellation.check, []

    async def watched(self, call, **options):
        checked.append((self, replace(call)))
        return await check(self, call, **options)

    async def order(run: Run):
        try:
            await run.awaiting("paid", bool)
        finally:
            await shop.step(run, "release")

    monkeypatch.setattr(Cancellation, "check", watched)
    assert await cancelled(shop, order) == CANCELLED
    cancellation, call = checked[-1]
    assert call.key == "release"
    shop.clock.advance(HOUR)  # a running pass would poll now
    with mock.patch.object(cancellation, "poll_once") as poll:
        assert await check(cancellation, call, is_protectable=True) is None
    poll.assert_not_called()
