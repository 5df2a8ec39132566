"""A cancellation does not land on a step of a cleanup, and is not silent where it lands in one."""

import asyncio
import inspect
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from datetime import timedelta

import pytest
from cleanup_blocks import CANCELLED, Shop, directly, gathered, in_finally, landings
from combining import POLICIES, in_turn
from orders import HOUR, ORDER, Orders

from durable_conformance.testing import crash_everywhere
from durable_core import Cancelled, Failed, Finished, Retry, StepFailed
from durable_flow.runtime import Again, Run, cancel, history, revive, start

SLOWLY = Retry(attempts=3, first=2 * HOUR, most=2 * HOUR)


@pytest.fixture
def shop(policy):
    return Shop(policy)


async def shielded(shop, run, **options):
    await asyncio.shield(gathered(shop, run, **options))


async def in_group(shop, run, **options):
    async with asyncio.TaskGroup() as group:
        group.create_task(directly(shop, run, **options))


async def as_each(shop, run, **options):
    await run.each("give back", shop.do, ["give back"], **options)


async def after_the_time(shop, run, **options):
    await run.now("returned at")
    await directly(shop, run, **options)


async def in_except(work, clean_up):
    try:
        await work()
        raise KeyError
    except KeyError:
        await clean_up()


async def in_manager(work, clean_up):
    @asynccontextmanager
    async def rented():
        try:
            yield
        finally:
            await clean_up()

    async with rented():
        await work()


async def in_stack(work, clean_up):
    async with AsyncExitStack() as stack:
        stack.push_async_callback(clean_up)
        await work()


BLOCKS = [in_finally, in_except, in_manager, in_stack]
WAYS = [directly, gathered, shielded, in_group, as_each, after_the_time]


@pytest.mark.parametrize(
    ("block", "way"),
    [*((block, directly) for block in BLOCKS[1:]), *((in_finally, way) for way in WAYS)],
)
class TestACleanupStep:
    async def test_runs_after_a_cancellation_during_the_last_step(self, shop, block, way, caplog):
        """RUN-CANCEL-CLEANUP: and the next call outside raises `Cancelled`."""

        async def order(run: Run):
            await block(lambda: run.step("train", shop.interrupted), lambda: way(shop, run))
            await shop.step(run, "bill")

        assert await shop.run(order) == CANCELLED
        assert shop.done == ["give back"]
        assert history.cancellation_point(await shop.records()).call == "bill"
        assert ["`except` block" in one for one in caplog.messages] == [True] * (block is in_except)

    async def test_keeps_its_retries(self, shop, block, way):
        """RUN-CANCEL-CLEANUP: without a later call, the workflow finishes."""

        async def order(run: Run):
            await block(lambda: shop.step(run, "train"), lambda: way(shop, run, retry=SLOWLY))
            return "trained"

        assert await shop.cancel_when_idle(order, **{"give back": 2}) == Finished("trained")
        assert shop.done == ["train", "give back"]


async def test_a_transaction_and_a_task_that_nobody_awaits_are_protected(shop):
    """RUN-CANCEL-CLEANUP"""

    async def order(run: Run):
        try:
            await run.step("train", shop.interrupted)
        finally:
            task = asyncio.create_task(run.transact("log", lambda _: shop.apply("log"), str))
        return task.done()

    assert await shop.run(order) == Finished(False)
    assert shop.done == ["log"]


async def test_a_deadline_does_not_land_on_a_cleanup_step(shop):
    """RUN-CANCEL-CLEANUP"""

    async def train() -> None:
        shop.clock.advance(timedelta(seconds=20))

    async def order(run: Run):
        await in_finally(lambda: run.step("train", train), lambda: gathered(shop, run))
        await shop.step(run, "bill")

    await start(shop.store, ORDER, deadline=timedelta(seconds=15))
    assert await shop.work(order) == Failed("its deadline has passed", cancelled=True)
    assert shop.done == ["give back"]


async def test_a_retry_that_began_to_wait_before_another_branch_noticed_is_kept(shop):
    """RUN-CANCEL-CLEANUP"""

    async def order(run: Run):
        async def other():
            await shop.step(run, "first")
            await run.step("train", shop.interrupted)
            await shop.step(run, "bill")

        task = asyncio.create_task(other())
        await in_finally(lambda: asyncio.sleep(0), lambda: directly(shop, run, retry=SLOWLY))
        await task

    assert await shop.run(order, **{"give back": 1}) == CANCELLED
    assert shop.done == ["first", "give back"]


async def test_an_exception_that_a_protected_step_acts_on_is_recorded(shop):
    """RUN-CANCEL-CLEANUP: so each replay enters the same `except` block."""

    async def ship() -> None:
        await shop.interrupted()
        raise ConnectionError

    async def order(run: Run):
        try:
            await run.step("ship", ship)
        except ConnectionError:
            await shop.step(run, "refund", retry=SLOWLY)
        await shop.step(run, "mail")

    assert await shop.run(order, refund=1) == CANCELLED
    assert shop.done == ["refund"]


async def test_a_saga_that_raises_again_fails_as_it_would_have(shop, caplog):
    """RUN-CANCEL-CLEANUP: and a second `cancel` ends it."""

    async def order(run: Run):
        try:
            await shop.step(run, "ship", failures=(ConnectionError,))
        except StepFailed, Cancelled:
            await shop.step(run, "refund", retry=SLOWLY)
            raise

    ended = await shop.cancel_when_idle(order, ship=1, refund=1)
    assert "ship is away" in ended.reason
    assert not ended.cancelled
    assert "ends as cancelled" not in caplog.text
    await cancel(shop.store, ORDER, "enough")
    assert await shop.work(order) == CANCELLED
    assert shop.done == ["refund"]


async def test_a_second_cancel_does_not_compensate_again(shop):
    """RUN-CANCEL-CLEANUP: the exception that the workflow has acted on stays."""

    async def ship() -> None:
        await shop.interrupted()
        raise ConnectionError

    async def order(run: Run):
        try:
            await run.step("ship", ship)
        except (ConnectionError, Cancelled) as error:
            await shop.step(run, f"refund after {type(error).__name__}")
            raise

    assert not (await shop.run(order)).cancelled
    await cancel(shop.store, ORDER, "enough")
    assert await shop.work(order) == CANCELLED
    assert shop.done == ["refund after ConnectionError"]


async def test_a_cleanup_step_that_failed_just_before_the_cancellation_can_be_revived(shop):
    """RUN-CANCEL-CLEANUP: an exit stack has gone on to its next callback."""

    async def order(run: Run):
        async with AsyncExitStack() as undo:
            undo.push_async_callback(run.step, "unbook flight", shop.interrupted)
            undo.push_async_callback(shop.step, run, "unbook hotel")

    assert not (await shop.run(order, **{"unbook hotel": 1})).cancelled
    await revive(shop.store, ORDER, force=True)
    assert await shop.work(order) == Finished(None)
    assert shop.done == ["unbook hotel"]


@in_turn(pytest.mark.parametrize("refusals", [1, 99]), POLICIES)
async def test_a_parent_gets_it_after_the_cleanup_of_its_child_has_ended(shop, refusals):
    """RUN-CANCEL-CLEANUP: with the failure that the child compensates, or with its own."""

    async def order(run: Run):
        if run.workflow == ORDER:
            try:
                return await run.child("part", "order/2", returns=object)
            except Cancelled:
                await shop.step(run, "apologize")
                raise
        try:
            return await shop.step(run, "ship", failures=(ConnectionError,))
        except StepFailed:
            await shop.step(run, "refund", retry=SLOWLY)
            raise

    assert await shop.cancel_when_idle(order, ship=1, refund=refusals) == CANCELLED
    assert shop.done == (["refund", "apologize"] if refusals == 1 else ["apologize"])


def saga(shop, **options):
    async def order(run: Run):
        try:
            await in_except(lambda: shop.step(run, "charge"), lambda: refund(run))
        finally:
            await shop.step(run, "unlock")

    async def refund(run):
        await shop.step(run, "refund", **options)

    return order


async def test_an_undeclared_exception_of_a_protected_step_gets_the_workers_retries(shop):
    """RUN-CANCEL-CLEANUP"""
    assert await shop.cancel_when_idle(saga(shop), attempts=9, refund=4) == Finished(None)
    assert shop.done == ["charge", "refund", "unlock"]


@pytest.mark.parametrize("options", [{}, {"retry": SLOWLY}])
@in_turn(pytest.mark.parametrize("has_finally", [False, True]), POLICIES)
async def test_a_protected_step_that_keeps_failing_leaves_a_failed_workflow(
    shop, options, has_finally
):
    """RUN-CANCEL-CLEANUP: which can be revived."""

    async def plain(run: Run):
        await in_except(
            lambda: shop.step(run, "charge"), lambda: shop.step(run, "refund", **options)
        )

    order = saga(shop, **options) if has_finally else plain
    ended = await shop.cancel_when_idle(order, refund=99)
    assert isinstance(ended, Failed)
    assert not ended.cancelled
    assert ("unlock" in shop.done) == has_finally
    if not (has_finally and options):  # that step has its attempts again only if nothing followed
        shop.outages.clear()
        await revive(shop.store, ORDER, force=has_finally)
        assert await shop.work(order) == Finished(None)
        assert shop.done.count("refund") == 1


@in_turn(
    pytest.mark.parametrize(
        "options", [{}, {"retry": Retry(attempts=1)}, {"failures": (OSError,)}]
    ),
    POLICIES,
)
async def test_it_lands_on_the_step_at_which_the_workflow_has_failed(shop, options, caplog):
    """RUN-CANCEL-CLEANUP, RUN-CANCEL-LANDED"""

    async def order(run: Run):
        await in_except(
            lambda: shop.step(run, "charge"), lambda: shop.step(run, "refund", **options)
        )

    assert await shop.cancel_when_idle(order, attempts=1, refund=1) == CANCELLED
    assert shop.tried["refund"] == 1
    assert len(landings(caplog)) == 1


@in_turn(
    pytest.mark.parametrize(
        "call",
        [
            lambda shop, run: run.sleep("grace", 5 * HOUR),
            lambda shop, run: asyncio.gather(run.awaiting("grace", bool)),
            lambda shop, run: run.step("grace", shop.do, "grace", cancellable=True),
            lambda shop, run: run.each("grace", shop.do, "ab", cancellable=True),
            lambda shop, run: run.child("grace", "order/2", returns=str),
        ],
    ),
    POLICIES,
)
async def test_where_it_lands_in_a_cleanup_it_is_reported_once(shop, call, caplog):
    """RUN-CANCEL-LANDED: with the line, in the log and in the history."""
    lines = []

    async def order(run: Run):
        try:
            try:
                await run.step("train", shop.interrupted)
            finally:
                lines.append(f"{__file__}:{inspect.currentframe().f_lineno + 1})")
                await call(shop, run)
                await shop.step(run, "give back")
        except Cancelled:
            await run.sleep("another pass", HOUR)
            raise

    assert await shop.run(order) == CANCELLED
    assert shop.done == []
    [logged], [shown] = landings(caplog), await shop.warnings()
    for text in (logged, shown):
        assert "'grace'" in text
        assert lines[0] in text


async def test_the_body_of_a_with_and_the_tasks_of_its_group_are_not_protected(shop, caplog):
    """RUN-CANCEL-CLEANUP"""

    async def branch(run):
        await run.step("train", shop.interrupted)
        await shop.step(run, "in the group")

    async def order(run: Run):
        with suppress(KeyError):
            async with asyncio.TaskGroup() as group:
                group.create_task(branch(run))

    assert await shop.run(order) == CANCELLED
    assert shop.done == []
    assert not caplog.messages


async def test_no_step_of_a_gather_begins_while_the_first_looks_for_a_cancellation(
    shop, monkeypatch
):
    """RUN-CANCEL"""
    real = shop.store.checkpointer.load

    async def load(*arguments, **options):
        await asyncio.sleep(0)  # as a store on a server does
        return await real(*arguments, **options)

    async def order(run: Run):
        await run.step("hold", shop.interrupted)
        await asyncio.gather(*(shop.step(run, name) for name in "abc"))

    monkeypatch.setattr(shop.store.checkpointer, "load", load)
    assert await shop.run(order) == CANCELLED
    assert shop.done == []


@pytest.mark.slow
async def test_protection_ends_after_a_thousand_steps(caplog):
    """RUN-CANCEL-CLEANUP: the passes in between do not reset the count."""
    shop = Shop()

    async def order(run: Run):
        try:
            await run.step("train", shop.interrupted)
        finally:
            await run.each("many", shop.do, map(str, range(600)), retry=SLOWLY)
            for number in range(600, 1_100):
                await shop.step(run, str(number))

    assert await shop.run(order, **{"500": 1}) == CANCELLED
    assert sorted(map(int, shop.done)) == list(range(1_000))
    assert len(landings(caplog)) == 1


async def test_protection_ends_at_again(shop):
    """RUN-CANCEL-CLEANUP"""

    async def order(run: Run):
        work = asyncio.sleep(0) if shop.done else run.step("train", shop.interrupted)
        await in_except(lambda: work, lambda: directly(shop, run))
        return Again(None) if len(shop.done) < 5 else "never cancelled"

    assert await shop.run(order) == CANCELLED
    assert shop.done == ["give back"]


async def test_a_branch_that_reaches_its_cleanup_after_the_delivery_runs_it(shop):
    """RUN-CANCEL-CLEANUP: it has waited for a lock of the branch that got `Cancelled`."""

    async def order(run: Run):
        lock = asyncio.Lock()

        async def holder():
            async with lock:
                await run.awaiting("approved", bool)

        await asyncio.gather(holder(), in_finally(lock.acquire, lambda: gathered(shop, run)))

    assert await shop.cancel_when_idle(order) == CANCELLED
    assert shop.done == ["give back"]


async def test_a_workflow_that_raises_cancelled_waits_for_the_retry_of_another_branch(shop):
    """RUN-CANCEL-CLEANUP: `gather` has raised before the second branch cleans up."""

    async def leg(run, name):
        try:
            await run.awaiting(name, bool)
        except Cancelled:
            await shop.step(run, f"unbook {name}", retry=SLOWLY)
            raise

    async def order(run: Run):
        await asyncio.gather(leg(run, "a"), leg(run, "b"))

    assert await shop.cancel_when_idle(order, **{"unbook b": 2}) == CANCELLED
    assert shop.done == ["unbook a", "unbook b"]


@pytest.mark.slow
async def test_a_crash_changes_nothing():
    """RUN-CANCEL-CLEANUP: after any record."""
    shop = Shop()

    async def order(run: Run):
        try:
            await shop.step(run, "train")
        finally:
            await asyncio.gather(directly(shop, run), shop.step(run, "log"))
            await run.sleep("grace", HOUR)
        await shop.step(run, "bill")

    await crash_everywhere(order, ignore=[shop])


async def test_items_of_an_each_that_begin_during_a_backoff_are_protected(shop, tune):
    """RUN-CANCEL-CLEANUP: "a" and "b" create the tasks of "c" and "d" from inside their calls."""
    tune(tasks_of_each=2)

    async def body(run):
        try:
            await run.step("ship", shop.interrupted)
        finally:
            await run.each("give back", shop.do, "abcd", at_once=1, retry=SLOWLY)

    await shop.run(body, a=1, b=1)
    assert shop.done == ["c", "d", "a", "b"]


async def test_twin_an_exception_that_has_every_attribute_is_not_taken_for_a_sagas(caplog):
    class ApiError(Exception):
        def __getattr__(self, name):
            if name.startswith("__"):
                raise AttributeError(name)

    async def release() -> None:
        raise ApiError("refused")

    async def order(run):
        try:
            await run.sleep("rent", HOUR)
        finally:
            await run.step("release", release)

    assert "ApiError: refused" in (await Orders().run(order)).reason
    assert "durable retry order/1" in caplog.text
