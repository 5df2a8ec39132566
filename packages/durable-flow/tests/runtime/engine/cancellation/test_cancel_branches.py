"""After `cancel`, only cleanup begins steps."""

import asyncio
from contextlib import asynccontextmanager, nullcontext, suppress
from datetime import timedelta

import anyio
import pytest
from combining import POLICIES, in_turn
from orders import HOUR, ORDER, Orders, cancel_and_work, is_refused_at

from durable_conformance.testing import crash_everywhere
from durable_core import Cancelled, Failed, Finished, Swallowed, keys
from durable_flow.runtime import Again, Run, Worker, cancel, result, start
from probe import Effect

CANCELLED = Failed("enough", cancelled=True)


@pytest.fixture
def shop(policy):
    return Orders(policy)


async def cancelled(shop, body, hours=12):
    """Runs an order until it waits, cancels it, and returns how it ends."""
    await start(shop.store, ORDER)
    assert await shop.work(body, hours=1) is None
    await cancel(shop.store, ORDER, "enough")
    return await shop.work(body, hours=hours)


async def as_step(shop, run, name):
    await shop.step(run, name)


async def in_own_task(shop, run, name):
    await asyncio.gather(shop.step(run, name))


async def as_each(shop, run, name):
    await run.each(name, shop.do, [name])


async def as_transaction(shop, run, name):
    await run.transact(name, lambda _: shop.apply(name), str)


def conference(shop, book=as_step, rooms=6):
    async def order(run: Run):
        at_once = asyncio.Semaphore(2)

        async def reserve(room):
            async with at_once:
                await book(shop, run, f"book {room}")
                await run.awaiting(f"confirmed {room}", bool)

        try:
            await asyncio.gather(*map(reserve, range(rooms)))
        except Cancelled:
            await asyncio.gather(shop.step(run, "unbook"))
            await run.sleep("grace", HOUR)
            await shop.step(run, "apologize")
            raise

    return order


@in_turn(pytest.mark.parametrize("book", [as_step, in_own_task, as_each, as_transaction]), POLICIES)
async def test_queued_branches_begin_nothing(shop, book):
    """RUN-CANCEL-BRANCHES: and the cleanup runs, with its own branches."""
    assert await cancelled(shop, conference(shop, book)) == CANCELLED
    assert shop.done == ["book 0", "book 1", "unbook", "apologize"]


@pytest.mark.slow
async def test_a_crash_changes_nothing():
    """RUN-CANCEL-BRANCHES: after any record of the cleanup."""
    shop = Orders()
    answers = {f"confirmed {room}": True for room in range(3)}
    await crash_everywhere(conference(shop, rooms=3), answers, ignore=[shop])


def legs(shop, join):
    async def leg(run, name):
        try:
            await run.awaiting(name, bool)
            await shop.step(run, f"book {name}")
        except Cancelled:
            await shop.step(run, f"unbook {name}")
            raise

    async def order(run: Run):
        await join([leg(run, name) for name in "abc"])
        await shop.step(run, "after")

    return order


async def test_each_branch_cleans_up_although_gather_has_raised(shop):
    """RUN-CANCEL-BRANCHES: the workflow ends after them."""
    assert await cancelled(shop, legs(shop, lambda legs: asyncio.gather(*legs))) == CANCELLED
    assert sorted(shop.done) == ["unbook a", "unbook b", "unbook c"]


async def test_such_a_cleanup_is_retried(shop):
    """RUN-CANCEL-BRANCHES: like that of the workflow function."""
    shop.outages["unbook c"] = 1
    assert await cancelled(shop, legs(shop, lambda legs: asyncio.gather(*legs))) == CANCELLED
    assert sorted(shop.done) == ["unbook a", "unbook b", "unbook c"]


async def test_a_function_that_collects_the_cancellations_fails_after_the_cleanups(shop):
    """RUN-CANCEL-BRANCHES: it has heard of them."""
    order = legs(shop, lambda legs: asyncio.gather(*legs, return_exceptions=True))
    assert is_refused_at(await cancelled(shop, order), "after")
    assert sorted(shop.done) == ["unbook a", "unbook b", "unbook c"]


@in_turn(pytest.mark.parametrize("join", ["gather", "group", "as_completed"]), POLICIES)
async def test_cleanup_may_follow_the_except_block(shop, join):
    """RUN-CANCEL-BRANCHES: a branch gets `Cancelled` once."""

    async def order(run: Run):
        waits = [run.awaiting(name, bool) for name in "ab"]
        try:
            if join == "gather":
                await asyncio.gather(*waits)
            elif join == "as_completed":
                await next(iter(asyncio.as_completed(waits)))
            else:
                async with asyncio.TaskGroup() as group:
                    for wait in waits:
                        group.create_task(wait)
                    await asyncio.Event().wait()
        except* Cancelled:
            pass
        return await shop.step(run, "clean up")

    assert await cancelled(shop, order) == Finished("clean up")


async def test_as_completed_gives_the_cancellation_of_each_wait(shop, caplog):
    """RUN-CANCEL-BRANCHES: its queue is not shared, though the first exception refers to it."""

    async def order(run: Run):
        told = []
        for ended in asyncio.as_completed([run.awaiting(name, bool) for name in "ab"]):
            try:
                await ended
            except Cancelled as error:
                told.append(error.key)
        return sorted(told)

    assert await cancelled(shop, order) == Finished(["a", "b"])
    assert not caplog.messages


async def test_a_queue_that_a_cancelled_branch_has_used_is_not_shared(shop, caplog):
    """RUN-CANCEL-BRANCHES: only the pass refers to that branch."""

    async def leg(run, name, ended):
        try:
            await run.awaiting(name, bool)
        except Cancelled:
            ended.put_nowait(name)
            raise

    async def order(run: Run):
        ended = asyncio.Queue()
        legs = {asyncio.create_task(leg(run, name, ended)) for name in "ab"}
        for task in legs:
            task.add_done_callback(legs.discard)
        del task
        return sorted([await ended.get(), await ended.get()])

    assert await cancelled(shop, order) == Finished(["a", "b"])
    assert not caplog.messages


async def test_a_late_answer_does_not_take_the_cancellation_back(shop):
    """RUN-CANCEL-BRANCHES: a replay raises it at the same call."""

    async def leg(run, name):
        try:
            return await run.awaiting(name, str)
        except Cancelled:
            await run.awaiting(f"{name} undone", bool)
            return "undone"

    async def order(run: Run):
        return await asyncio.gather(leg(run, "a"), leg(run, "b"))

    assert await cancelled(shop, order, hours=1) is None
    for key, value in [("b", "late"), ("a undone", True), ("b undone", True)]:
        await shop.store.arrive(ORDER, key, value)
    assert await shop.work(order) == Finished(["undone", "undone"])


async def by_shield(work):
    await asyncio.shield(work())


async def by_shielded_gather(work):
    await asyncio.shield(asyncio.gather(work()))


async def by_scope(work):
    with anyio.CancelScope(shield=True):
        await work()


async def by_cleanup(work):
    with suppress(KeyError):
        try:
            raise KeyError
        finally:
            await work()


@in_turn(
    pytest.mark.parametrize("protect", [by_shield, by_shielded_gather, by_scope, by_cleanup]),
    POLICIES,
)
async def test_what_is_shielded_or_unwinding_runs_to_its_end(shop, protect):
    """RUN-CANCEL-BRANCHES: the branch around it gets `Cancelled` afterwards."""

    async def order(run: Run):
        async def work():
            await run.sleep("settle", 3 * HOUR)
            await asyncio.gather(shop.step(run, "commit"))

        async def branch():
            await protect(work)
            await shop.step(run, "never")

        raise (await asyncio.gather(run.awaiting("a", bool), branch(), return_exceptions=True))[1]

    assert await cancelled(shop, order) == CANCELLED
    assert shop.done == ["commit"]


async def test_the_function_gets_it_although_a_background_task_had_it_first(shop):
    """RUN-CANCEL-BRANCHES: nobody has looked at that task."""

    async def order(run: Run):
        reminder = asyncio.create_task(run.sleep("reminder", 99 * HOUR))
        await asyncio.sleep(0)
        await run.awaiting("approved", bool)
        reminder.cancel()

    assert await cancelled(shop, order) == CANCELLED


def log_exception(task):
    return task.cancelled() or task.exception()


def log_result(task):
    with suppress(BaseException):
        task.result()


@pytest.mark.parametrize("log", [log_exception, log_result])
@in_turn(pytest.mark.parametrize("is_kept", [True, False], ids=["kept", "forgotten"]), POLICIES)
async def test_a_callback_that_logs_it_does_not_hide_it_from_the_function(shop, log, is_kept):
    """RUN-CANCEL-BRANCHES"""

    async def order(run: Run):
        tasks = [asyncio.ensure_future(run.awaiting("approved", bool))]
        tasks[0].add_done_callback(log)
        if not is_kept:
            tasks[0].add_done_callback(tasks.remove)
        await shop.step(run, "reserve")
        await run.awaiting("paid", bool)

    assert await cancelled(shop, order) == CANCELLED


@in_turn(pytest.mark.parametrize("wrap", [asyncio.shield, asyncio.ensure_future]), POLICIES)
async def test_a_task_that_awaits_the_branch_does_not_hide_the_cancellation(shop, wrap):
    """RUN-CANCEL-BRANCHES"""

    async def follow(task):
        await wrap(task)

    async def order(run: Run):
        approval = asyncio.ensure_future(run.awaiting("approved", bool))
        following = asyncio.create_task(follow(approval))
        following.add_done_callback(log_exception)
        await shop.step(run, "reserve")
        await run.awaiting("paid", bool)

    assert await cancelled(shop, order) == CANCELLED


@pytest.mark.parametrize("log", [log_exception, log_result])
@in_turn(pytest.mark.parametrize("beside", ["a shielded sleep", "a race", "an event"]), POLICIES)
async def test_a_function_that_runs_again_after_such_a_callback_begins_nothing(shop, log, beside):
    """RUN-CANCEL-BRANCHES, RUN-CANCEL-RACE: it does not wait in a call of its own."""

    async def order(run: Run):
        approval = asyncio.ensure_future(run.awaiting("approved", bool))
        approval.add_done_callback(log)
        await shop.step(run, "reserve")
        if beside == "a shielded sleep":
            await asyncio.shield(run.sleep("grace", 3 * HOUR))
        elif beside == "a race":
            expiry = asyncio.ensure_future(run.sleep("expiry", 99 * HOUR))
            await asyncio.wait([approval, expiry], return_when=asyncio.FIRST_COMPLETED)
        else:
            await asyncio.Event().wait()
        await shop.step(run, "ship")

    assert await cancelled(shop, order) == CANCELLED
    assert shop.done == ["reserve"]


async def test_a_function_that_waits_for_the_first_exception_has_heard_of_it(shop):
    """RUN-CANCEL-RACE: its compensation is not skipped in silence."""

    async def order(run: Run):
        tasks = [asyncio.ensure_future(run.awaiting(name, bool)) for name in "ab"]
        done, pending = await asyncio.wait(tasks, return_when=asyncio.FIRST_EXCEPTION)
        if pending:
            await shop.step(run, "release")
        return [task.result() for task in done]

    assert is_refused_at(await cancelled(shop, order), "release")
    assert shop.done == []


async def test_a_callback_may_pass_it_on_to_the_function(shop):
    """RUN-CANCEL-BRANCHES"""

    async def order(run: Run):
        errors = asyncio.Queue()
        approval = asyncio.ensure_future(run.awaiting("approved", bool))
        approval.add_done_callback(lambda task: errors.put_nowait(log_exception(task)))
        await errors.get()
        return await shop.step(run, "apologize")

    assert is_refused_at(await cancelled(shop, order), "apologize")


async def test_a_callback_may_pass_it_on_to_a_gathered_future(probe):
    """RUN-CANCEL-BRANCHES"""

    async def order(run: Run):
        error = asyncio.get_running_loop().create_future()
        approval = asyncio.ensure_future(run.awaiting("approved", bool))
        approval.add_done_callback(
            lambda task: error.done() or error.set_result(log_exception(task))
        )
        await asyncio.gather(error)
        return await run.step("apologize", Effect("sorry"), returns=str)

    lease = timedelta(seconds=0.05)  # a pass waits so long for a bare future
    await probe.supply_now(keys.CANCEL, "enough")
    await probe.advance(order, alive=lease)
    with pytest.raises(Swallowed, match="apologize"):
        await probe.advance(order, alive=lease)


class TaskSubclass(asyncio.Task):
    """asyncio wakes the awaiter of such a task through its `result`."""


@in_turn(pytest.mark.parametrize("kind", [asyncio.Task, TaskSubclass]), POLICIES)
async def test_a_context_manager_may_catch_it_for_the_function(shop, kind):
    """RUN-CANCEL-BRANCHES"""

    @asynccontextmanager
    async def until_cancelled():
        with suppress(Cancelled):
            yield

    async def order(run: Run):
        approval = asyncio.ensure_future(run.awaiting("approved", bool))
        approval.add_done_callback(log_result)
        async with until_cancelled():
            await approval
        return await shop.step(run, "apologize")

    loop = asyncio.get_running_loop()
    loop.set_task_factory(lambda loop, coroutine, **options: kind(coroutine, loop=loop, **options))
    assert await cancelled(shop, order) == Finished("apologize")


async def test_a_function_in_a_call_gets_it_although_another_task_has_read_it(shop):
    """RUN-CANCEL-BRANCHES: the task gets it first, because it has a block to enter."""

    async def approve(run):
        with nullcontext():
            await run.awaiting("approved", bool)

    async def follow(task):
        with suppress(Cancelled):
            await task

    async def order(run: Run):
        following = asyncio.create_task(follow(asyncio.create_task(approve(run))))
        await shop.step(run, "reserve")
        await run.sleep("grace", 3 * HOUR)
        await shop.step(run, "ship")
        await following

    assert await cancelled(shop, order) == CANCELLED
    assert shop.done == ["reserve"]


async def test_a_function_at_an_event_gets_it_although_another_task_has_read_it(shop):
    """RUN-CANCEL-BRANCHES"""

    async def follow(task, approved):
        with suppress(Cancelled):
            await task
            approved.set()

    async def order(run: Run):
        approved = asyncio.Event()
        approval = asyncio.ensure_future(run.awaiting("approved", bool))
        following = asyncio.create_task(follow(approval, approved))
        await approved.wait()
        await following

    assert await cancelled(shop, order) == CANCELLED


@pytest.mark.parametrize("log", [log_exception, log_result])
@pytest.mark.parametrize("read", ["exception", "result", "gather"])
@POLICIES
async def test_a_function_that_reads_such_a_task_has_heard_of_it(shop, log, read):
    """RUN-CANCEL-BRANCHES, RUN-CANCEL-RACE: and the task has its own methods back at the end."""
    approvals = []

    async def order(run: Run):
        approval = asyncio.ensure_future(run.awaiting("approved", bool))
        approvals.append(approval)
        approval.add_done_callback(log)
        await asyncio.wait([approval])
        if read == "gather":
            await asyncio.gather(approval, return_exceptions=True)
        else:
            (log_exception if read == "exception" else log_result)(approval)
        return await shop.step(run, "apologize")

    ended = await cancelled(shop, order)
    if read == "result":  # which has raised it
        assert ended == Finished("apologize")
    else:
        assert is_refused_at(ended, "apologize")
    assert all(approval.result.__self__ is approval for approval in approvals)


@in_turn(pytest.mark.parametrize("steps", [0, 1], ids=["at once", "after a step"]), POLICIES)
async def test_a_function_that_awaits_such_a_task_has_heard_of_it(shop, steps):
    """RUN-CANCEL-BRANCHES"""

    async def order(run: Run):
        approval = asyncio.ensure_future(run.awaiting("approved", bool))
        approval.add_done_callback(log_exception)
        for _ in range(steps):
            await shop.step(run, "reserve")
        with suppress(Cancelled):
            await approval
        return await shop.step(run, "apologize")

    assert await cancelled(shop, order) == Finished("apologize")


async def test_a_function_that_waits_for_its_pool_does_not_hang(shop):
    """RUN-CANCEL-BRANCHES: it gets `Cancelled` at the queue."""

    async def order(run: Run):
        queue = asyncio.Queue()

        async def work():
            while True:
                await run.awaiting(await queue.get(), bool)
                queue.task_done()

        for name in "abcd":
            queue.put_nowait(name)
        pool = [asyncio.create_task(work()) for _ in range(2)]
        try:
            await queue.join()
        except Cancelled:
            await shop.step(run, f"stop {len(pool)}")
            raise

    assert await cancelled(shop, order) == CANCELLED
    assert shop.done == ["stop 2"]


async def test_a_branch_that_has_ended_does_not_delay_it(shop):
    """RUN-CANCEL-BRANCHES: the engine does not keep that task, and with it a private event."""

    async def order(run: Run):
        approved = asyncio.Event()

        async def prepare():
            return approved

        await asyncio.create_task(prepare())
        await asyncio.gather(run.awaiting("approved", bool), approved.wait())

    assert await cancelled(shop, order, hours=1) == CANCELLED


async def test_a_second_child_raises_it_too(shop):
    """RUN-CANCEL-BRANCHES: its cancellation is no failure."""

    async def order(run: Run):
        if run.workflow != ORDER:
            return await run.awaiting("done", bool)
        children = [run.child(name, f"order/{name}", returns=bool) for name in "ab"]
        ends = await asyncio.gather(*children, return_exceptions=True)
        try:
            raise ends[0]
        except Cancelled:
            await run.sleep("a while", HOUR)
        return [type(end).__name__ for end in ends]

    assert await cancelled(shop, order) == Finished(["Cancelled", "Cancelled"])


# A loop of `Again`


@pytest.mark.parametrize("how", ["cancel", "deadline"])
async def test_a_loop_that_only_reads_its_input_ends(shop, how):
    """RUN-CANCEL-AGAIN: it has no call that could raise `Cancelled`."""

    async def order(run: Run):
        number = await run.input(int)
        if number == 3 and how == "cancel":
            await cancel(shop.store, ORDER)
        elif number == 3:
            shop.clock.advance(2 * HOUR)
        return Again(number + 1) if number < 9 else number

    await start(shop.store, ORDER, 0, deadline=HOUR)
    await Worker(shop.store, cache=shop.cache).settle({"order": order})
    assert (await result(shop.store, ORDER)).cancelled


async def test_an_iteration_with_calls_leaves_the_cancellation_to_the_next(shop):
    """RUN-CANCEL-AGAIN: which cleans up."""

    async def order(run: Run):
        try:
            await run.awaiting("next", bool)
        except Cancelled:
            await shop.step(run, "clean up")
            raise
        return Again(None)

    await start(shop.store, ORDER)
    await shop.work(order, hours=1)
    await shop.store.arrive(ORDER, "next", True)
    await cancel(shop.store, ORDER, "enough")
    assert await shop.work(order) == CANCELLED
    assert shop.done == ["clean up"]


async def first_of(run, *keys):
    tasks = [asyncio.ensure_future(run.awaiting(key, bool)) for key in keys]
    done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    return next(task for task in tasks if task in done)


async def test_a_race_whose_loser_is_cancelled_too_does_not_stop_the_cleanup(shop):
    """RUN-CANCEL-RACE: the workflow has read the winner, so it has overlooked nothing."""

    async def order(run: Run):
        with suppress(Cancelled):
            (await first_of(run, "paid", "waived")).result()
        await shop.step(run, "release")
        await run.sleep("grace", HOUR)
        return await shop.step(run, "apologize")

    await cancelled(shop, order)
    assert shop.done == ["release", "apologize"]


async def test_a_race_that_one_branch_has_not_read_does_not_stop_the_cleanup_of_another(shop):
    """RUN-CANCEL-RACE"""

    async def reserve(run):
        try:
            await run.awaiting("packed", bool)
        finally:
            await shop.step(run, "release")

    async def order(run: Run):
        async with asyncio.TaskGroup() as group:
            group.create_task(first_of(run, "paid", "waived"))
            await asyncio.sleep(0)
            group.create_task(reserve(run))

    assert await cancelled(shop, order) == CANCELLED
    assert shop.done == ["release"]


@in_turn(pytest.mark.parametrize("around", [asyncio.ensure_future, asyncio.shield]), POLICIES)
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

    assert await cancel_and_work(shop, order) == CANCELLED
    assert shop.done == ["release"]
