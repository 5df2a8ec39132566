"""Other tasks of a cancelled workflow do not cut its cleanup short, or not in silence."""

import asyncio
import inspect
from contextlib import suppress
from datetime import timedelta

import pytest
from combining import POLICIES, in_turn
from orders import HOUR, ORDER, Orders, cancel_and_work, cancelled, is_refused_at

from durable_core import Cancelled, Failed, Retry
from durable_flow.runtime import Run, cancel, history, revive

CANCELLED = Failed("enough", cancelled=True)
SLOWLY = Retry(attempts=3, first=2 * HOUR, most=2 * HOUR)


@pytest.fixture
def shop(policy):
    return Orders(policy)


async def warnings(shop):
    return history.cancellation_warnings(await shop.records())


async def rent(shop, run, name):
    try:
        await run.awaiting(name, bool)
    finally:
        await shop.step(run, f"return {name}", retry=SLOWLY)


async def in_group(*legs):
    async with asyncio.TaskGroup() as group:
        for leg in legs:
            group.create_task(leg)


async def in_race(*legs):
    _, pending = await asyncio.wait(
        map(asyncio.create_task, legs), return_when=asyncio.FIRST_COMPLETED
    )
    for task in pending:
        task.cancel()


@pytest.mark.parametrize("away", "ab")
@in_turn(pytest.mark.parametrize("together", [in_group, in_race, asyncio.gather]), POLICIES)
async def test_no_other_branch_gets_it_while_a_cleanup_waits_for_its_retry(shop, together, away):
    """RUN-CANCEL-CLEANUP"""

    async def order(run: Run):
        await together(rent(shop, run, "a"), rent(shop, run, "b"))

    shop.outages[f"return {away}"] = 2
    assert await cancelled(shop, order) == CANCELLED
    assert shop.done == ["return a", "return b"]
    assert not await warnings(shop)


async def in_full(*legs):
    for ended in await asyncio.gather(*legs, return_exceptions=True):
        if isinstance(ended, BaseException):
            raise ended


@in_turn(pytest.mark.parametrize("together", [in_group, in_full, asyncio.gather]), POLICIES)
async def test_the_other_branches_clean_up_if_a_cleanup_uses_up_its_retries(shop, together):
    """RUN-CANCEL-CLEANUP: and a forced retry runs that step again, with its retries."""

    async def order(run: Run):
        await together(rent(shop, run, "a"), rent(shop, run, "b"))

    shop.outages["return a"] = 4
    ended = await cancelled(shop, order)
    assert (ended.cancelled, shop.done) == (False, ["return b"])
    assert "'return a'" in ended.reason
    await revive(shop.store, ORDER, force=True)
    assert await shop.work(order) == CANCELLED
    assert shop.done == ["return b", "return a"]


async def test_a_branch_whose_timeout_fires_meanwhile_still_gets_it(shop):
    """RUN-CANCEL-BRANCHES"""
    limits = []

    async def hold() -> None:
        await cancel(shop.store, ORDER, "enough")
        shop.clock.advance(timedelta(seconds=10))  # so the next call looks for that

    async def first(run):
        try:
            await run.awaiting("approved", bool)
        except Cancelled:
            limits[-1].reschedule(0)
            await asyncio.sleep(0.01)
            raise

    async def second(run):
        await run.step("hold", hold)
        with suppress(TimeoutError):
            async with asyncio.timeout(None) as limit:
                limits.append(limit)
                await shop.step(run, "quote")
        await shop.step(run, "ship")

    async def order(run: Run):
        await in_full(first(run), second(run))

    assert await shop.run(order) == CANCELLED
    assert limits[-1].expired()
    assert shop.done == []


@in_turn(pytest.mark.parametrize("options", [{}, {"retry": SLOWLY}]), POLICIES)
async def test_a_replay_keeps_the_other_branches_waiting(shop, options):
    """RUN-CANCEL-CLEANUP: also one whose call has not begun, and has no place in the order."""

    async def hold() -> None:
        await cancel(shop.store, ORDER, "enough")
        shop.clock.advance(timedelta(seconds=10))  # so the next call looks for that

    async def first(run):
        try:
            await shop.step(run, "rent a")
            await run.sleep("use a", HOUR)
        finally:
            await shop.step(run, "return a", **options)

    async def second(run):
        try:
            await run.step("rent b", hold)
            await run.sleep("use b", HOUR)
        finally:
            for step in ("drain b", "wipe b", "return b"):
                await shop.step(run, step)

    async def order(run: Run):
        await in_group(first(run), second(run))

    assert await shop.run(order, **{"return a": 1}) == CANCELLED
    assert shop.done == ["rent a", "return a", "drain b", "wipe b", "return b"]


async def test_a_cleanup_step_whose_task_is_cancelled_is_reported(shop):
    """RUN-CANCEL-LANDED"""

    async def order(run: Run):
        try:
            await run.awaiting("approved", bool)
        finally:
            task = asyncio.create_task(shop.step(run, "release", retry=SLOWLY))
            await shop.step(run, "log")
            await shop.step(run, "mail")
            task.cancel()

    shop.outages["release"] = 1
    assert await cancelled(shop, order) == CANCELLED
    [shown] = await warnings(shop)
    assert "landed in a cleanup, at 'release'" in shown


async def test_a_cleanup_step_that_times_out_is_not_reported(shop):
    """RUN-CANCEL-LANDED: nor in a replay."""

    async def order(run: Run):
        try:
            await run.awaiting("approved", bool)
        finally:
            with suppress(TimeoutError):
                await asyncio.wait_for(run.step("drain", asyncio.Event().wait, returns=bool), 0.01)
            await shop.step(run, "release", retry=SLOWLY)

    shop.outages["release"] = 1
    assert await cancelled(shop, order) == CANCELLED
    assert shop.done == ["release"]
    assert not await warnings(shop)


def approval(shop, remind, lines):
    async def hold() -> None:
        await shop.do("hold")
        await cancel(shop.store, ORDER, "enough")
        shop.clock.advance(timedelta(seconds=10))  # so the next call looks for that

    async def order(run: Run):
        reminders = asyncio.create_task(remind(run))
        try:
            await run.step("hold", hold)
            await asyncio.gather(run.awaiting("approved", bool))
        finally:
            reminders.cancel()
            with suppress(asyncio.CancelledError):
                lines.append(f"{__file__}:{inspect.currentframe().f_lineno + 1})")
                await reminders
            await shop.step(run, "release")

    return order


async def test_a_background_task_that_the_cleanup_ends_does_not_cut_it_short(shop, caplog):
    """RUN-CANCEL-BACKGROUND"""

    async def remind(run):
        await run.sleep("reminder", 100 * HOUR)

    assert await shop.run(approval(shop, remind, [])) == CANCELLED
    assert shop.done == ["hold", "release"]
    assert not caplog.messages


async def test_a_cleanup_that_gets_it_by_awaiting_a_task_is_reported(shop):
    """RUN-CANCEL-BACKGROUND, RUN-CANCEL-LANDED: a task that handles it gets it first."""
    lines = []

    async def remind(run):
        try:
            await run.sleep("reminder", 100 * HOUR)
        except Cancelled:
            await shop.step(run, "apologize")
            raise

    assert await shop.run(approval(shop, remind, lines)) == CANCELLED
    assert shop.done == ["hold", "apologize"]
    [shown] = await warnings(shop)
    assert shown.endswith(lines[-1])


async def test_a_cleanup_that_raises_it_again_is_not_reported(shop):
    """RUN-CANCEL-LANDED"""

    async def order(run: Run):
        try:
            await asyncio.gather(run.awaiting("approved", bool))
        except Cancelled as error:
            await shop.step(run, "release")
            raise error

    assert await cancelled(shop, order) == CANCELLED
    assert not await warnings(shop)


async def test_a_race_inside_an_except_block_does_not_go_on(shop):
    """RUN-CANCEL-RACE: but the blocks that its `Cancelled` enters run."""

    async def order(run: Run):
        try:
            raise KeyError("the card was declined")
        except KeyError:
            try:
                paid = asyncio.create_task(run.awaiting("paid", bool))
                overdue = asyncio.create_task(run.sleep("overdue", 100 * HOUR))
                done, _ = await asyncio.wait([paid, overdue], return_when=asyncio.FIRST_COMPLETED)
            finally:
                await shop.step(run, "close the link")
            await shop.step(run, "ship" if paid in done else "collect")
        finally:
            await shop.step(run, "release")

    assert await cancelled(shop, order) == CANCELLED
    assert shop.done == ["close the link", "release"]
    assert "landed in a cleanup, at 'paid'" in (await warnings(shop))[0]


@in_turn(pytest.mark.parametrize("is_in_except", [False, True]), POLICIES)
async def test_a_race_inside_finally_goes_on(shop, is_in_except):
    """RUN-CANCEL-RACE, RUN-CANCEL-CLEANUP"""

    async def order(run: Run):
        try:
            await shop.step(run, "rent")
        finally:
            await in_race(run.awaiting("drained", bool), run.sleep("grace", 100 * HOUR))
            await shop.step(run, "give back")

    async def fallback(run: Run):
        try:
            raise KeyError("no machine is free")
        except KeyError:
            try:
                await shop.step(run, "rent")
            finally:
                await in_race(run.awaiting("drained", bool), run.sleep("grace", 100 * HOUR))
                await shop.step(run, "give back")

    assert await cancelled(shop, fallback if is_in_except else order) == CANCELLED
    assert shop.done == ["rent", "give back"]
    assert "landed in a cleanup, at 'drained'" in (await warnings(shop))[0]


async def test_a_cleanup_that_waits_for_older_tasks_goes_on(shop):
    """RUN-CANCEL-RACE, RUN-CANCEL-CLEANUP"""

    async def order(run: Run):
        try:
            task = asyncio.create_task(run.awaiting("paid", bool))
        finally:
            await asyncio.wait([task])
            await shop.step(run, "release")

    assert await cancelled(shop, order) == CANCELLED
    assert shop.done == ["release"]


async def test_a_return_after_it_was_never_raised_is_no_success(shop):
    """RUN-CANCEL-WENT-ON"""
    lines = []

    async def order(run: Run):
        lines.append(f"{__file__}:{inspect.currentframe().f_lineno + 1})")
        await asyncio.gather(run.awaiting("hotel", bool), return_exceptions=True)
        return "booked"

    ended = await cancelled(shop, order)
    assert is_refused_at(ended, "")
    assert lines[0] in ended.reason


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

    assert await cancel_and_work(shop, order) == CANCELLED
    assert shop.done == ["release"]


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

    assert await cancel_and_work(shop, order) == CANCELLED
    assert shop.done == ["unlock"]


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
    assert await cancel_and_work(shop, order) == CANCELLED
    assert shop.done == ["unlock", "release"]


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

    assert await cancel_and_work(shop, order) == CANCELLED
    assert caplog.text.count("its cleanup is cut short") == 2
    assert "ERROR" not in caplog.text
