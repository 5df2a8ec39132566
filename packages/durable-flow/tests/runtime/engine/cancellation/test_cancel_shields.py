"""A branch inside a shield runs to its end, and keeps no cancellation from the code outside."""

import asyncio
from contextlib import suppress
from itertools import count, pairwise

import anyio
import pytest
from combining import in_turn
from orders import HOUR, ORDER, Orders, cancel_and_work
from timed_orders import CANCELLED, TimedOrders
from timed_world import CACHES, W, answered, in_virtual_time, now, seconds, until

from durable_conformance.testing import replay
from durable_core import Cancelled, Finished, Retry
from durable_flow.runtime import Again, Run, cancel, revive, start

CRASHES = [None, 0.5, 1.5, 3, 6.5]
STARTS = [{}, {"eager_start": True}]


async def both_sides(shop, run, *, settles=True):
    await shop.step(run, "debit", 2)
    if settles:
        await run.sleep("settle", seconds(4))
    return await shop.step(run, "credit", 2)


async def in_shield(work):
    return await asyncio.shield(work)


async def in_shielded_gather(work):
    return (await asyncio.shield(asyncio.gather(work)))[0]


async def in_scope(work):
    with anyio.CancelScope(shield=True):
        return await work


async def check_transfer(shop, shield, cancel_at, crash_at=None):
    async def order(run: Run):
        receipt = await shield(both_sides(shop, run))
        try:
            await shop.step(run, "never")
        except Cancelled:
            await shop.step(run, f"undo {receipt}")
            raise

    assert await shop.run(order, cancel_at, crash_at=crash_at) == CANCELLED
    assert shop.done == ["debit", "credit", "undo credit"]
    assert await replay(shop.store, W, order)


@pytest.mark.parametrize("cancel_at", [1.1, 4])
@pytest.mark.parametrize("shield", [in_shield, in_shielded_gather, in_scope])
@in_virtual_time
async def test_a_shielded_branch_runs_to_its_end(shield, cancel_at):
    """RUN-CANCEL-SHIELD: it returns its result, and the next call raises `Cancelled`."""
    await check_transfer(TimedOrders(), shield, cancel_at)


@pytest.mark.parametrize("cancel_at", [1.1, 3])
@pytest.mark.parametrize("crash_at", [None, 3.5])
@pytest.mark.parametrize("options", STARTS)
@in_virtual_time
async def test_a_task_that_bypasses_the_loop_is_in_the_shield_of_its_creator(
    options, crash_at, cancel_at
):
    """RUN-CANCEL-SHIELD"""
    shop = TimedOrders()

    async def side(run, name):
        await shop.step(run, name, 2)
        await shop.step(run, f"note {name}")

    async def transfer(run):
        for name in ("debit", "credit"):
            await asyncio.Task(side(run, name), loop=asyncio.get_running_loop(), **options)

    async def order(run: Run):
        await asyncio.shield(transfer(run))
        await shop.step(run, "never")

    assert await shop.run(order, cancel_at, crash_at=crash_at) == CANCELLED
    assert shop.done == ["debit", "note debit", "credit", "note credit"]


@in_turn(pytest.mark.parametrize("cache", CACHES), pytest.mark.parametrize("crash_at", CRASHES[2:]))
@in_virtual_time
async def test_a_shield_whose_first_step_met_a_crash_runs_to_its_end(crash_at, cache):
    """RUN-CANCEL-SHIELD: and so it does after any later crash."""
    await check_transfer(TimedOrders(cache), in_shield, 1.1, crash_at)


@in_turn(pytest.mark.parametrize("cache", CACHES), pytest.mark.parametrize("crash_at", CRASHES))
@in_virtual_time
async def test_a_handler_that_uses_the_task_gets_it_at_the_shield(crash_at, cache):
    """RUN-CANCEL-SHIELD-OUTSIDE"""
    shop = TimedOrders(cache)

    async def order(run: Run):
        booking = asyncio.create_task(both_sides(shop, run))
        try:
            await asyncio.shield(booking)
        except Cancelled:
            await shop.step(run, "notify")
            await booking
            raise

    assert await shop.run(order, crash_at=crash_at) == CANCELLED
    assert sorted(shop.done) == ["credit", "debit", "notify"]
    assert await replay(shop.store, W, order)


async def renew(shop, run):
    for number in count():
        await run.sleep(f"pause {number}", seconds(1))
        await shop.step(run, f"renew {number}", 0.1)


def longest_gap(shop):
    """Returns the most seconds without a renewal, until the last step has ended."""
    renewals = [at for step, at in shop.ended.items() if step.startswith("renew")]
    moments = [0, *renewals, max(shop.ended.values())]
    return max(later - earlier for earlier, later in pairwise(moments))


async def cleaning_up(shop, run):
    try:
        await run.awaiting("returned", bool)
    finally:
        await shop.step(run, "tear down", 8)


async def in_a_step(shop, run):
    await shop.step(run, "train", 10)
    await cleaning_up(shop, run)


async def retrying_its_cleanup(shop, run):
    try:
        await run.awaiting("returned", bool)
    finally:
        await shop.step(run, "flaky", retry=Retry(first=seconds(12)))


async def retrying_before_it_is_told(shop, run):
    try:
        await shop.step(run, "train", 4)
    finally:
        await shop.step(run, "flaky", retry=Retry(first=seconds(12)))
    await run.awaiting("returned", bool)


async def with_a_child(shop, run):
    await run.child("room", "room/1", returns=str)


@in_turn(
    pytest.mark.parametrize(("crash_at", "cache"), [(None, None), (4.5, None), (None, CACHES[1])]),
    pytest.mark.parametrize(
        "work",
        [cleaning_up, in_a_step, retrying_its_cleanup, retrying_before_it_is_told, with_a_child],
    ),
)
@in_virtual_time
async def test_a_heartbeat_goes_on_while_others_work(work, crash_at, cache):
    """RUN-CANCEL-SHIELD-BESIDE"""
    shop = TimedOrders(cache)
    shop.outages["flaky"] = 1

    async def order(run: Run):
        renewing = asyncio.create_task(renew(shop, run))
        _shield = asyncio.shield(renewing)
        try:
            await work(shop, run)
        finally:
            renewing.cancel()

    assert await shop.run(order, 2.5, crash_at=crash_at) == CANCELLED
    assert longest_gap(shop) < 2.5
    assert await replay(shop.store, W, order)


@pytest.mark.parametrize("cancel_at", [1.1, 5])
@in_turn(pytest.mark.parametrize("cache", CACHES), pytest.mark.parametrize("crash_at", CRASHES))
@in_virtual_time
async def test_a_shielded_child_is_a_cleanup(cancel_at, crash_at, cache):
    """RUN-CANCEL-SHIELD: the cancellation comes before the cleanup, or during it."""
    shop = TimedOrders(cache)

    async def action(run: Run):
        await shop.step(run, "begin", 2)
        if run.workflow != "room/convert":  # that one finishes in spite of the cancellation
            await run.sleep("pause", seconds(2))
        await shop.step(run, run.workflow)

    async def order(run: Run):
        try:
            await run.child("convert", "room/convert", returns=type(None))
        finally:
            await asyncio.shield(run.child("remove", "room/remove", returns=type(None)))
            await asyncio.shield(run.child("report", "room/report", returns=type(None)))
        await shop.step(run, "never")

    assert await shop.run(order, cancel_at, child=action, crash_at=crash_at) == CANCELLED
    assert shop.done[-2:] == ["room/remove", "room/report"]


async def in_gather(*branches):
    await asyncio.gather(*branches)


async def in_group(*branches):
    async with asyncio.TaskGroup() as group:
        for branch in branches:
            group.create_task(branch)


@pytest.mark.parametrize("crash_at", [None, 3, 6.5])
@pytest.mark.parametrize("together", [in_gather, in_group])
@in_virtual_time
async def test_each_branch_has_its_shielded_cleanup(together, crash_at):
    """RUN-CANCEL-SHIELD-BESIDE: the first one that ends raises `Cancelled` in the function."""
    shop = TimedOrders()

    async def remove(run: Run):
        await run.sleep("queued", seconds(await run.input(int)))
        return await shop.step(run, run.workflow)

    async def convert(run, size):
        try:
            await run.awaiting(f"converted {size}", bool)
        finally:
            await asyncio.shield(run.child(f"remove {size}", f"room/{size}", size, returns=str))

    def order(run: Run):
        return together(convert(run, 4), convert(run, 8))

    assert await shop.run(order, child=remove, crash_at=crash_at) == CANCELLED
    assert shop.done == ["room/4", "room/8"]
    assert await replay(shop.store, W, order)


@in_virtual_time
async def test_a_shielded_child_outlasts_the_group_that_awaited_it():
    """RUN-CANCEL-SHIELD-BESIDE"""
    shop = TimedOrders()

    def order(run: Run):
        return in_group(in_shield(run.child("room", "room/1", returns=str)), answered(run))

    assert await shop.run(order) == CANCELLED
    assert shop.done == ["hold", "confirm"]


@in_virtual_time
async def test_a_shielded_child_that_nobody_awaits_is_logged(caplog):
    """RUN-CANCEL-SHIELD-BESIDE"""
    shop = TimedOrders()

    async def order(run: Run):
        _shield = asyncio.shield(run.child("room", "room/1", returns=str))
        await answered(run)

    assert await shop.run(order) == CANCELLED
    (warning,) = caplog.messages
    assert "leaves a shielded branch unfinished at 'room'. In `except Cancelled`" in warning


@in_virtual_time
async def test_a_step_that_is_retried_cancels_no_shielded_child():
    """RUN-CANCEL-SHIELD"""
    shop = TimedOrders()
    shop.outages["credit"] = 2

    def order(run: Run):
        room = run.child("room", "room/1", returns=str)
        return in_shield(in_gather(room, shielded_steps(shop, run)))

    assert await shop.run(order) == Finished(None)
    assert sorted(shop.done) == ["confirm", "credit", "debit", "hold"]


async def shielded_child(shop, run):
    await run.child("room", "room/1", returns=str)
    await shop.step(run, "credit")


async def shielded_steps(shop, run):
    await both_sides(shop, run, settles=False)


async def shielded_retry(shop, run):
    await shop.step(run, "debit", 2)
    await shop.step(run, "flaky", retry=Retry(first=seconds(12)))
    await shop.step(run, "credit")


@pytest.mark.parametrize("crash_at", [None, 3])
@pytest.mark.parametrize("work", [shielded_child, shielded_steps, shielded_retry])
@in_virtual_time
async def test_a_function_that_has_ended_waits_for_its_shield(work, crash_at):
    """RUN-CANCEL-SHIELD-BESIDE"""
    shop = TimedOrders()
    shop.outages["flaky"] = 1

    async def order(run: Run):
        await asyncio.gather(asyncio.shield(work(shop, run)), run.awaiting("paid", bool))

    assert await shop.run(order, crash_at=crash_at) == CANCELLED
    assert shop.done[-1] == "credit"
    assert "release" not in shop.done


@pytest.mark.parametrize("is_waiting", [True, False])
@in_virtual_time
async def test_a_function_waits_for_the_steps_of_a_shield_in_the_background(is_waiting):
    """RUN-CANCEL-SHIELD-BESIDE"""
    shop = TimedOrders()

    async def work(run):
        await shop.step(run, "debit", 5)
        await shop.step(run, "credit")

    async def order(run: Run):
        _shield = asyncio.shield(work(run))
        await (run.awaiting("paid", bool) if is_waiting else shop.step(run, "mail", 4))

    assert await shop.run(order) == (CANCELLED if is_waiting else Finished(None))
    assert shop.done[-2:] == ["debit", "credit"]


@in_virtual_time
async def test_a_shielded_branch_that_is_left_in_a_sleep_is_logged(caplog):
    """RUN-CANCEL-SHIELD-BESIDE"""
    shop = TimedOrders()

    async def order(run: Run):
        await asyncio.gather(asyncio.shield(both_sides(shop, run)), run.awaiting("paid", bool))

    assert await shop.run(order) == CANCELLED
    (warning,) = caplog.messages
    assert "leaves a shielded branch unfinished at 'settle'" in warning
    assert f"'settle' in both_sides ({__file__}:" in warning


@in_virtual_time
async def test_an_endless_shield_does_not_last_forever(tune, caplog):
    """RUN-CANCEL-SHIELD"""
    tune(shielded_calls=10)
    shop = TimedOrders()
    assert await shop.run(lambda run: in_shield(renew(shop, run))) == CANCELLED
    assert "leaves a shielded branch unfinished" in caplog.text


@in_virtual_time
async def test_a_shielded_step_can_be_given_up():
    """RUN-CANCEL-SHIELD, RUN-CANCEL-GIVE-UP"""
    shop = TimedOrders()
    shop.outages["flaky"] = 99

    async def give_up():
        await until(5)
        await cancel(shop.store, W, "enough", give_up="flaky")

    ended, _ = await asyncio.gather(
        shop.run(lambda run: in_shield(shielded_retry(shop, run))), give_up()
    )
    assert (ended, shop.done) == (CANCELLED, ["debit"])


@pytest.mark.parametrize("outage", ["debit", "credit"])
@in_virtual_time
async def test_a_shielded_step_without_retry_runs_again(outage):
    """RUN-CANCEL-SHIELD: the worker retries the workflow."""
    shop = TimedOrders()
    shop.outages[outage] = 2
    await check_transfer(shop, in_shield, 1.1)


@in_virtual_time
async def test_a_shielded_branch_may_catch_the_exception_of_a_step():
    """RUN-CANCEL-SHIELD"""
    shop = TimedOrders()
    shop.outages["mail"] = 1

    async def order(run: Run):
        async def book():
            await shop.step(run, "debit", 2)
            await run.sleep("settle", seconds(2))
            with suppress(ConnectionError):
                await shop.step(run, "mail")
            await run.sleep("rest", seconds(2))
            await shop.step(run, "credit")

        await asyncio.shield(book())
        await run.awaiting("shipped", bool)

    assert await shop.run(order) == CANCELLED
    assert shop.began == ["debit", "mail", "credit"]


@pytest.mark.parametrize("is_revived", [True, False])
@pytest.mark.parametrize("is_child", [False, True])
@in_virtual_time
async def test_a_failure_in_a_shield_is_retried_or_given_up(is_child, is_revived):
    """RUN-CANCEL-SHIELD"""
    shop = TimedOrders()
    shop.outages["credit"] = 1

    def credit(run):
        return shop.step(run, "credit", retry=Retry(attempts=1))

    async def order(run: Run):
        async def book():
            await shop.step(run, "debit", 2)
            await (run.child("credit", "room/1", returns=str) if is_child else credit(run))

        await asyncio.shield(book())
        await run.awaiting("shipped", bool)

    assert not (await shop.run(order, child=credit)).cancelled
    await (revive(shop.store, W) if is_revived else cancel(shop.store, W, give_up="credit"))
    assert await shop.run(order, None, child=credit) == CANCELLED
    assert shop.done == (["debit", "credit"] if is_revived else ["debit"])


@in_virtual_time
async def test_a_shielded_child_can_be_cancelled_itself():
    """RUN-CANCEL-SHIELD: its call raises `Cancelled`, and not `StepFailed`."""
    shop = TimedOrders()

    async def cancel_child():
        await until(3)
        await cancel(shop.store, "room/1")

    ordering = shop.run(lambda run: in_shield(shielded_child(shop, run)))
    ended, _ = await asyncio.gather(ordering, cancel_child())
    assert (ended, shop.done) == (CANCELLED, ["hold", "release"])


# Programs that were right when `Cancelled` could land inside a shield, and stay right


@pytest.mark.parametrize("shield", [in_shield, in_scope])
@in_virtual_time
async def test_a_shield_that_begins_after_the_cancellation_begins_nothing(shield):
    """RUN-CANCEL-SHIELD"""
    shop = TimedOrders()

    async def order(run: Run):
        for number in range(9):
            await shield(shop.step(run, f"mail {number}", 4))

    assert await shop.run(order) == CANCELLED
    assert shop.done == ["mail 0"]


@in_virtual_time
async def test_a_compensation_follows_all_that_its_shield_does():
    """RUN-CANCEL-SHIELD"""
    shop = TimedOrders()

    async def order(run: Run):
        try:
            await asyncio.shield(both_sides(shop, run))
            await run.awaiting("shipped", bool)
        except Cancelled:
            await shop.step(run, "undo")
            raise

    assert await shop.run(order) == CANCELLED
    assert shop.began[-1] == shop.done[-1] == "undo"


@in_virtual_time
async def test_a_loop_of_iterations_around_a_shield_ends():
    """RUN-CANCEL-SHIELD"""
    shop = TimedOrders()

    async def order(run: Run):
        try:
            await asyncio.shield(both_sides(shop, run))
        except Cancelled:
            await shop.step(run, "release")
            raise
        return Again(None)

    assert await shop.run(order) == CANCELLED
    assert shop.began.count("debit") == 1
    assert shop.done[-1] == "release"


async def answer_then_step(shop, run):
    await run.awaiting("paid", bool)
    await shop.step(run, "never")


@pytest.mark.parametrize(
    "work",
    [
        answer_then_step,
        lambda _, run: run.receive("news", str, after=None),
        lambda _, run: run.sleep("expiry", 99 * HOUR),
        lambda shop, run: shop.step(run, "train", 999, cancellable=True),
    ],
    ids=["answer", "message", "sleep", "cancellable"],
)
@in_virtual_time
async def test_a_shielded_wait_does_not_hold_up_the_cancellation(work):
    """RUN-CANCEL-SHIELD-OUTSIDE"""
    shop = TimedOrders()
    assert await shop.run(lambda run: in_shield(work(shop, run))) == CANCELLED
    assert now() < 5


@in_virtual_time
async def test_a_handler_can_stop_its_shielded_loop():
    """RUN-CANCEL-SHIELD-OUTSIDE"""
    shop = TimedOrders()

    async def order(run: Run):
        polling = asyncio.create_task(renew(shop, run))
        try:
            await asyncio.shield(polling)
        finally:
            polling.cancel()

    assert await shop.run(order, 2.5) == CANCELLED
    assert now() < 5


@in_virtual_time
async def test_a_function_at_an_event_beside_a_shield_gets_it():
    """RUN-CANCEL-SHIELD-OUTSIDE"""
    shop = TimedOrders()

    async def order(run: Run):
        _shield = asyncio.shield(renew(shop, run))
        await asyncio.Event().wait()

    assert await shop.run(order, 2.5) == CANCELLED
    assert now() < 5


@in_virtual_time
async def test_a_shielded_loop_does_not_keep_it_from_the_other_branches():
    """RUN-CANCEL-SHIELD-BESIDE"""
    shop = TimedOrders()

    async def order(run: Run):
        async def renew_forever():
            for number in count():
                await shop.step(run, f"renew {number}", 1)

        async def rent(name):
            try:
                await run.awaiting(name, bool)
            except Cancelled:
                await shop.step(run, f"return {name}", 3)

        renewing = asyncio.create_task(renew_forever())
        _shield = asyncio.shield(renewing)
        await asyncio.gather(rent("a"), rent("b"))
        renewing.cancel()

    assert await shop.run(order, crash_at=9) == Finished(None)
    assert {"return a", "return b"} <= shop.ended.keys()
    assert now() < 20
    assert await replay(shop.store, W, order)


# Replays


@pytest.fixture
def shop(policy):
    return Orders(policy)


async def test_a_cleanup_beside_a_shield_keeps_its_order(shop):
    """RUN-CANCEL-SHIELD-OUTSIDE, RUN-ORDER: the loser of its race has an answer on replay."""
    winners = set()

    async def order(run: Run):
        booking = asyncio.create_task(run.awaiting("booked", bool))
        with suppress(Cancelled):
            await asyncio.shield(booking)
        tasks = [asyncio.create_task(run.awaiting("late", bool))]
        tasks.append(asyncio.create_task(run.sleep("soon", HOUR)))
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        done.pop().result()
        winners.add(tasks[0].done())
        return await booking

    await start(shop.store, ORDER)
    await shop.work(order, hours=1)
    await cancel(shop.store, ORDER, "enough")
    assert await shop.work(order) is None
    await shop.store.arrive(ORDER, "late", True)
    assert await shop.work(order, hours=1) is None
    await shop.store.arrive(ORDER, "booked", True)
    assert (await shop.work(order), winners) == (Finished(True), {False})


async def test_a_shielded_step_does_not_begin_after_the_function_has_ended(shop):
    """RUN-CANCEL-BRANCHES"""

    async def order(run: Run):
        mail = asyncio.shield(shop.step(run, "mail"))
        await run.awaiting("approved", bool)
        await mail

    assert await cancel_and_work(shop, order) == CANCELLED
    assert shop.done == []


async def test_no_step_of_a_shielded_each_runs_once_one_is_chosen(shop):
    """RUN-CANCEL"""

    async def order(run: Run):
        await asyncio.shield(run.each("notice", shop.do, ["mail", "text"]))

    assert await cancel_and_work(shop, order) == CANCELLED
    assert shop.done == []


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

    assert await cancel_and_work(shop, order) == CANCELLED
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

    assert await cancel_and_work(shop, order) == CANCELLED
    assert shop.done == ["release, ended: True"]


async def test_a_function_that_has_ended_waits_for_only_so_many_shielded_steps(shop, tune, caplog):
    """RUN-CANCEL-SHIELD-BESIDE"""
    tune(shielded_steps_after_end=3)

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
