"""A workflow does not go on past its own cleanup or compensation."""

import asyncio
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from datetime import timedelta

import pytest
from combining import POLICIES, in_turn
from orders import HOUR, ORDER, Orders, dismissed

from durable_conformance.testing import one_pass, replay
from durable_core import Cancelled, Failed, Finished, GiveUp, Retry, StepFailed, keys
from durable_core.errors import DuplicateStep
from durable_flow.fork import fork
from durable_flow.runtime import Run, cancel, revive, start


@pytest.fixture
def shop(policy):
    return Orders(policy)


# Nothing follows from the exception


async def test_an_exception_that_no_call_follows_leaves_no_record(shop):
    """RUN-CAUGHT: the worker's retry runs the step again."""

    async def order(run: Run):
        try:
            return await shop.step(run, "ship")
        except ConnectionError as error:
            raise RuntimeError("not shipped") from error

    assert await shop.run(order, ship=2) == Finished("ship")
    assert not [key for key in await shop.records() if key.startswith("again:")]


async def test_a_loop_that_repeats_the_name_leaves_no_record(shop):
    """RUN-CAUGHT: a repetition does not follow from the exception."""

    async def order(run: Run):
        for _ in range(3):
            with suppress(ConnectionError):
                await shop.step(run, "ship")
                break
        return await shop.step(run, "thank")

    assert await shop.run(order, ship=2) == Finished("thank")
    assert not [key for key in await shop.records() if key.startswith("again:")]


async def test_a_sibling_that_has_not_seen_the_exception_does_not_record_it(shop):
    """RUN-CAUGHT: the retry still recovers."""

    async def letters(run):
        for number in range(3):
            await shop.step(run, f"letter {number}")

    async def order(run: Run):
        shipped, _ = await asyncio.gather(
            shop.step(run, "ship"), letters(run), return_exceptions=True
        )
        if isinstance(shipped, Exception):
            raise shipped
        return shipped

    assert await shop.run(order, ship=1) == Finished("ship")


async def by_gather(branches):
    await asyncio.gather(*branches)


async def by_nested_gather(branches):
    await asyncio.gather(*(by_gather([branch]) for branch in branches))


async def by_group(branches):
    async with asyncio.TaskGroup() as group:
        for branch in branches:
            group.create_task(branch)


@pytest.mark.parametrize("join", [by_gather, by_nested_gather, by_group])
@pytest.mark.parametrize("cleanup", [[], ["release"]])
@POLICIES
async def test_a_sibling_that_gets_the_lock_of_a_failing_branch_records_nothing(
    shop, join, cleanup
):
    """RUN-CAUGHT: it makes its call while the exception is on its way out."""

    async def order(run: Run):
        lock = asyncio.Lock()

        async def one(name):
            async with lock:
                await asyncio.sleep(0)  # the failed task ends meanwhile
                await shop.step(run, name)

        try:
            await join([one(name) for name in "abc"])
        finally:
            for name in cleanup:
                await shop.step(run, name)

    assert await shop.run(order, b=1) == Finished(None)
    assert (sorted(shop.done[:3]), shop.done[3:]) == ([*"abc"], cleanup)
    assert not [key for key in await shop.records() if key.startswith("again:")]


async def test_a_background_task_that_nobody_has_seen_fail_does_not_record_it(shop):
    """RUN-CAUGHT: the retry still recovers."""

    async def ship(run):
        return await shop.step(run, "ship")

    async def order(run: Run):
        shipping = asyncio.create_task(ship(run))
        for number in range(3):
            await shop.step(run, f"letter {number}")
        return await shipping

    assert await shop.run(order, ship=1) == Finished("ship")


async def test_a_handler_for_other_exceptions_does_not_make_a_background_failure_final(shop):
    """RUN-CAUGHT: no code of the branch has seen the exception."""

    async def ship(run):
        try:
            return await shop.step(run, "ship")
        except KeyError, StepFailed:
            return "declined"

    async def order(run: Run):
        shipping = asyncio.create_task(ship(run))
        for number in range(3):
            await shop.step(run, f"letter {number}")
        return await shipping

    assert await shop.run(order, ship=1) == Finished("ship")


@in_turn(pytest.mark.parametrize("sign", ["wait", "event"]), POLICIES)
async def test_a_branch_may_learn_of_the_exception_without_getting_it(shop, sign):
    """RUN-CAUGHT: then it is recorded too."""

    async def order(run: Run):
        shipped, ended = [], asyncio.Event()

        async def ship():
            try:
                shipped.append(await shop.step(run, "ship"))
            finally:
                ended.set()

        shipping = asyncio.create_task(ship())
        await (asyncio.wait([shipping]) if sign == "wait" else ended.wait())
        if not shipped:
            await shop.step(run, "refund")
        shipping.exception()
        await run.sleep("a while", HOUR)

    assert await shop.run(order, ship=1) == Finished(None)
    assert shop.done == ["refund"]


# Cleanup


async def in_finally(shop, run):
    try:
        await shop.step(run, "ship")
    finally:
        await shop.step(run, "release")


async def in_helper(shop, run):
    async def release():
        try:
            await shop.step(run, "release")
        except Exception:
            await shop.step(run, "alert")

    try:
        await shop.step(run, "ship")
    finally:
        await release()


async def after_except(shop, run):
    try:
        try:
            await shop.step(run, "ship")
        except KeyError:
            await shop.step(run, "never")
        except ConnectionError as error:
            raise RuntimeError("wrapped") from error
    finally:
        await shop.step(run, "release")


async def in_exit(shop, run):
    class Reservation:
        async def __aenter__(self):
            pass

        async def __aexit__(self, *_):
            await shop.step(run, "release")

    async with Reservation():
        await shop.step(run, "ship")


async def in_generator(shop, run):
    @asynccontextmanager
    async def reservation():
        try:
            yield
        finally:
            await shop.step(run, "release")

    async with reservation():
        await shop.step(run, "ship")


async def in_exit_stack(shop, run):
    async with AsyncExitStack() as stack:
        stack.push_async_callback(shop.step, run, "release")
        await shop.step(run, "ship")


async def shielded(shop, run):
    try:
        await shop.step(run, "ship")
    finally:
        await asyncio.shield(shop.step(run, "release"))


async def around_group(shop, run):
    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(shop.step(run, "ship"))
    finally:
        await asyncio.gather(shop.step(run, "release"))


async def in_cancelled_sibling(shop, run):
    shipped = asyncio.Event()

    async def ship():
        await shop.step(run, "ship")
        shipped.set()

    async def hold():
        try:
            await shipped.wait()
        finally:
            await shop.step(run, "release")

    async with asyncio.TaskGroup() as group:
        group.create_task(hold())
        group.create_task(ship())


async def with_each(shop, run):
    try:
        await run.each("parcel", shop.do, ["ship"])
    finally:
        await run.each("stock", shop.do, ["release"])


async def with_transactions(shop, run):
    try:
        await run.transact("ship", lambda _: shop.apply("ship"), str)
    finally:
        await run.transact("release", lambda _: shop.apply("release"), str)


async def after_sleep(shop, run):
    try:
        await shop.step(run, "ship")
    finally:
        await run.sleep("grace", HOUR)
        await shop.step(run, "release")


async def logged_further_out(shop, run):
    try:
        await in_finally(shop, run)
    except Exception:
        shop.tried["logged"] += 1
        raise


CLEANUPS = pytest.mark.parametrize(
    "block",
    [
        *(in_finally, in_helper, after_except, in_exit, in_generator, in_exit_stack, shielded),
        *(around_group, in_cancelled_sibling, with_each, with_transactions, after_sleep),
        logged_further_out,
    ],
)


@in_turn(CLEANUPS, POLICIES)
async def test_cleanup_waits_for_the_retry(shop, block):
    """RUN-CAUGHT-CLEANUP: the workflow recovers."""
    assert await shop.run(lambda run: block(shop, run), ship=2) == Finished(None)
    assert shop.done == ["ship", "release"]


@CLEANUPS
async def test_cleanup_in_an_eager_task_waits_for_the_retry(block):
    """RUN-CAUGHT-CLEANUP: such a task makes its call while its creator runs."""
    asyncio.get_running_loop().set_task_factory(asyncio.eager_task_factory)
    shop = Orders()
    assert await shop.run(lambda run: block(shop, run), ship=2) == Finished(None)
    assert shop.done == ["ship", "release"]


@in_turn(CLEANUPS, POLICIES)
async def test_cleanup_runs_after_the_last_attempt(shop, block):
    """RUN-CAUGHT-CLEANUP: and no attempt follows it."""
    ended = await shop.run(lambda run: block(shop, run), ship=3)
    assert isinstance(ended, Failed)
    assert "retry=" not in ended.reason
    assert (shop.done, shop.tried["ship"]) == (["release"], 3)


async def test_a_cleanup_that_fails_after_the_last_attempt_is_retried_alone(shop):
    """RUN-CAUGHT-FINAL: its own exception is not the recorded one."""
    ended = await shop.run(lambda run: in_finally(shop, run), ship=3, release=1)
    assert ended == Failed("ConnectionError: ship is away")
    assert (shop.done, shop.tried["ship"]) == (["release"], 3)


@in_turn(
    pytest.mark.parametrize(
        "block", [in_finally, in_exit, in_cancelled_sibling, shielded, with_each]
    ),
    POLICIES,
)
async def test_cleanup_runs_if_the_exception_is_caught_further_out(shop, block):
    """RUN-CAUGHT-CLEANUP: then the block really ends."""

    async def order(run: Run):
        try:
            await block(shop, run)
        except* ConnectionError:
            await shop.step(run, "refund")

    assert await shop.run(order, ship=1) == Finished(None)
    assert (shop.done, shop.tried["ship"]) == (["release", "refund"], 1)


async def test_cleanup_runs_if_the_workflow_returns_in_the_end(shop):
    """RUN-CAUGHT-CLEANUP: a return is no retry."""

    async def order(run: Run):
        with suppress(ConnectionError):
            await in_finally(shop, run)
        return "over"

    assert await shop.run(order, ship=1) == Finished("over")
    assert shop.done == ["release"]


async def test_cleanup_runs_if_the_workflow_gives_up_further_out(shop):
    """RUN-CAUGHT-CLEANUP: nor is `GiveUp`."""

    async def order(run: Run):
        try:
            await in_finally(shop, run)
        except ConnectionError:
            raise GiveUp("no carrier") from None

    assert await shop.run(order, ship=1) == Failed("no carrier")
    assert shop.done == ["release"]


async def test_a_loop_around_a_block_cleans_up_before_it_tries_again(shop):
    """RUN-CAUGHT-CLEANUP: each round has its own cleanup."""

    async def order(run: Run):
        for number in range(3):
            with suppress(ConnectionError):
                try:
                    return await shop.step(run, "ship")
                finally:
                    await shop.step(run, f"release {number}")

    assert await shop.run(order, ship=2) == Finished("ship")
    assert shop.done == ["release 0", "release 1", "ship", "release 2"]


async def test_a_cleanup_that_insists_runs_in_the_end(shop):
    """RUN-CAUGHT-CLEANUP: its loop does not spin."""

    async def order(run: Run):
        try:
            await shop.step(run, "ship")
        finally:
            is_released = False
            while not is_released:
                with suppress(Exception):
                    is_released = await shop.step(run, "release")

    assert isinstance(await shop.run(order, ship=1), Failed)
    assert shop.done == ["release"]


async def test_resume_runs_cleanup_at_once():
    """RUN-CAUGHT-CLEANUP: it retries nothing."""
    shop = Orders()
    shop.outages["ship"] = 1
    await start(shop.store, ORDER)
    with pytest.raises(ConnectionError):
        await one_pass(shop.store, ORDER, lambda run: in_finally(shop, run))
    assert list(await shop.records()) == ["input", "life:in-handler:release", "release"]


async def test_a_workflow_that_is_cancelled_before_its_retry_cleans_up(shop):
    """RUN-CAUGHT-CLEANUP: the step raises `Cancelled`."""
    shop.outages["ship"] = 1
    await start(shop.store, ORDER)
    assert await shop.work(lambda run: in_finally(shop, run), hours=1) is None
    await cancel(shop.store, ORDER, "enough")
    assert await shop.work(lambda run: in_finally(shop, run)) == Failed("enough", cancelled=True)
    assert shop.done == ["release"]


# Compensation


async def in_except(shop, run):
    try:
        await shop.step(run, "ship")
    except ConnectionError:
        await shop.step(run, "refund")
        raise


async def in_bare_except(shop, run):
    try:
        try:
            await shop.step(run, "ship")
        except:
            await asyncio.shield(shop.step(run, "refund"))
            raise
    finally:
        await run.now("ended")


async def raising_another(shop, run):
    try:
        await run.transact("ship", lambda _: shop.apply("ship"), str)
    except ConnectionError as error:
        await shop.step(run, "refund")
        raise RuntimeError(str(error)) from None


async def in_except_star(shop, run):
    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(run.sleep("reminder", HOUR))
            group.create_task(shop.step(run, "ship"))
    except* ConnectionError:
        await shop.step(run, "refund")
        raise


async def after_gather(shop, run):
    (shipped,) = await asyncio.gather(shop.step(run, "ship"), return_exceptions=True)
    if isinstance(shipped, ConnectionError):
        await shop.step(run, "refund")
        raise shipped


async def after_each(shop, run):
    try:
        await run.each("parcel", shop.do, ["ship"])
    except ConnectionError:
        await run.sleep("grace", HOUR)
        await shop.step(run, "refund")
        raise


COMPENSATIONS = pytest.mark.parametrize(
    "block", [in_except, in_bare_except, raising_another, in_except_star, after_gather, after_each]
)


@in_turn(COMPENSATIONS, POLICIES)
async def test_a_workflow_that_compensates_and_raises_is_not_retried(shop, block):
    """RUN-CAUGHT-FINAL: the reason names `retry=`, and a forced retry runs the step again."""
    ended = await shop.run(lambda run: block(shop, run), ship=1)
    assert "ship is away" in ended.reason
    assert "retry=" in ended.reason
    assert shop.done == ["refund"]
    assert not (await replay(shop.store, ORDER, lambda run: block(shop, run))).problems

    await revive(shop.store, ORDER, force=True)
    assert await shop.work(lambda run: block(shop, run)) == Finished(None)
    assert shop.done == ["refund", "ship"]


@COMPENSATIONS
async def test_no_crash_lets_a_workflow_go_on_past_its_compensation(block):
    """RUN-CAUGHT, RUN-CAUGHT-FINAL: not even one just before the store has the failure."""
    whole = Orders()
    await whole.run(lambda run: block(whole, run), ship=1)
    records = list((await whole.records()).items())
    for count in range([key for key, _ in records].index("refund"), len(records) + 1):
        shop = Orders()
        await start(shop.store, ORDER)
        for key, value in records[:count]:
            await shop.store.checkpointer.supply(ORDER, key, value)
        assert await shop.store.begin(timedelta(0), HOUR)  # by a worker that dies
        ended = await shop.work(lambda run, shop=shop: block(shop, run))
        assert isinstance(ended, Failed)
        assert "ship" not in shop.tried


async def test_a_replay_takes_the_path_of_the_exception(shop):
    """RUN-CAUGHT: also for a call after the `except` block."""

    async def order(run: Run):
        try:
            outcome = await shop.step(run, "ship")
        except ConnectionError as error:
            outcome = str(error)
        await run.sleep("a while", HOUR)
        return outcome

    assert await shop.run(order, ship=1) == Finished("ship is away")
    assert shop.tried["ship"] == 1


async def test_every_failure_of_an_each_is_recorded(shop):
    """RUN-CAUGHT: not only the one that it raises."""

    async def order(run: Run):
        with suppress(ConnectionError):
            await run.each("parcel", shop.do, ["a", "b", "c"])
        await run.sleep("a while", HOUR)

    assert await shop.run(order, a=1, c=1) == Finished(None)
    assert shop.done == ["b"]


async def test_a_loop_with_pauses_makes_each_attempt_once(shop):
    """RUN-CAUGHT: the name stays free."""

    async def order(run: Run):
        for number in range(5):
            try:
                await shop.step(run, "ship")
                break
            except ConnectionError:
                await run.sleep(f"pause {number}", HOUR)
        await run.sleep("a while", HOUR)
        return number

    assert await shop.run(order, ship=3) == Finished(3)
    assert shop.tried["ship"] == 4


async def test_all_attempts_of_a_loop_are_replayed_before_its_fallback(shop):
    """RUN-CAUGHT: and its branch still wins the race that it won."""

    decided = asyncio.Event()

    async def until_decided() -> None:
        await decided.wait()

    async def deliver(run):
        for _ in range(3):
            with suppress(ConnectionError):
                return await shop.step(run, "ship")
        return await shop.step(run, "refund")

    async def order(run: Run):
        slow = asyncio.create_task(run.step("slow", until_decided))
        tasks = [slow, asyncio.create_task(deliver(run))]
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        decided.set()
        await slow
        await run.sleep("a while", HOUR)
        return done.pop().result()

    assert await shop.run(order, ship=3) == Finished("refund")
    assert shop.done == ["refund"]


async def test_a_compensation_that_fails_is_retried(shop):
    """RUN-CAUGHT-FINAL: only the recorded exception is final."""
    ended = await shop.run(lambda run: in_except(shop, run), ship=1, refund=2)
    assert "ship is away" in ended.reason
    assert shop.done == ["refund"]


async def test_reviving_repeats_a_failed_compensation_and_not_its_step(shop):
    """RUN-CAUGHT-FINAL: the workflow has failed because of the compensation."""

    async def order(run: Run):
        try:
            await shop.step(run, "ship")
        except ConnectionError:
            await shop.step(run, "refund", retry=Retry(attempts=1))

    assert isinstance(await shop.run(order, ship=1, refund=1), Failed)
    await revive(shop.store, ORDER)
    assert await shop.work(order) == Finished(None)
    assert shop.done == ["refund"]


async def test_reviving_a_parent_runs_the_step_of_its_child_again(shop):
    """RUN-CAUGHT-FINAL: as often as it takes, once the child's retry is forced."""

    async def order(run: Run):
        if run.workflow == ORDER:
            return await run.child("deliver", "order/child", returns=type(None))
        return await in_except(shop, run)

    await shop.run(order, ship=2)
    for done in (["refund"], ["refund", "ship"]):
        await revive(shop.store, "order/child", force=True)
        await revive(shop.store, ORDER)
        await shop.work(order)
        assert shop.done == done


async def test_cancelling_a_workflow_that_has_compensated_does_not_compensate_again(shop):
    """RUN-CAUGHT-FINAL: a cancellation is no revival."""

    async def order(run: Run):
        try:
            await in_except(shop, run)
        except Cancelled:
            await shop.step(run, "second refund")
            raise

    await shop.run(order, ship=1)
    await cancel(shop.store, ORDER, "enough")
    assert await dismissed(shop, order) == Failed("enough", cancelled=True)
    assert shop.done == ["refund"]


async def test_a_cancellation_during_a_loop_replays_its_earlier_attempts(shop):
    """RUN-CAUGHT: `Cancelled` comes from the attempt that had not begun."""

    async def order(run: Run):
        try:
            for number in range(5):
                with suppress(ConnectionError):
                    await shop.step(run, "ship")
                await run.awaiting(f"again {number}", bool)
        except Cancelled:
            return number

    await shop.run(order, ship=9)
    await shop.store.arrive(ORDER, "again 0", True)
    await cancel(shop.store, ORDER)
    assert await shop.work(order) == Finished(1)


async def test_a_private_lock_stays_private_beside_a_caught_exception(shop):
    """RUN-CAUGHT: the engine keeps the exception, whose frames refer to the lock."""

    async def ship(run, lock):
        with suppress(ConnectionError):
            await shop.step(run, "ship")

    async def approve(run, lock, key):
        async with lock:
            await run.awaiting(key, bool)

    async def order(run: Run):
        lock = asyncio.Lock()
        await ship(run, lock)
        await asyncio.gather(approve(run, lock, "a"), approve(run, lock, "b"))

    shop.outages["ship"] = 1
    await start(shop.store, ORDER)
    for _ in range(2):
        assert (await one_pass(shop.store, ORDER, order)).waiting == ("a",)


@pytest.mark.parametrize(("before", "done"), [("ship", ["ship"]), ("refund", ["refund"])])
async def test_a_fork_keeps_the_exceptions_before_its_point(shop, before, done):
    """RUN-CAUGHT: as it keeps results."""

    async def order(run: Run):
        with suppress(ConnectionError):
            await in_except(shop, run)

    await shop.run(order, ship=1)
    shop.done.clear()
    await fork(shop.store, ORDER, "order/2", before=before)
    await shop.work(order)
    assert shop.done == done


async def test_a_loop_in_a_postponed_cleanup_is_not_refused_forever(shop):
    """RUN-CAUGHT-CLEANUP"""
    spun = []

    async def order(run: Run):
        try:
            await shop.step(run, "ship")
        finally:
            for _ in range(1_000):
                with suppress(ConnectionError):
                    await shop.step(run, "release")
                    break
            else:
                spun.append(True)

    await shop.run(order, ship=1)
    assert (shop.done, spun) == (["release"], [])


async def test_a_loop_that_repeats_an_earlier_step_too_records_no_exception(shop):
    """RUN-CAUGHT"""

    async def order(run: Run):
        while True:
            with suppress(ConnectionError):
                await shop.step(run, "pack")
                return await shop.step(run, "ship")

    assert await shop.run(order, ship=1) == Finished("ship")
    assert [key for key in await shop.records() if key.startswith(keys.AGAIN)] == []


async def test_arguments_whose_comparison_raises_are_no_repetition(shop):
    """RUN-STEP-NAME"""

    class Array:
        __hash__ = None

        def __eq__(self, other):
            raise ValueError("the truth value of an array is ambiguous")

    async def train(_) -> None:
        pass

    async def order(run: Run):
        await run.step("train", train, Array())
        with suppress(ConnectionError):
            await shop.step(run, "ship")
        try:
            await run.step("train", train, Array())
        except DuplicateStep:
            return "duplicate"

    assert await shop.run(order, attempts=1, ship=1) == Finished("duplicate")
