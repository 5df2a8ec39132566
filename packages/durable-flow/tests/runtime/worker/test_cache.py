"""A worker keeps waiting workflows in memory, and wakes them without a replay."""

import asyncio
import contextlib
import contextvars
import threading
import weakref
from datetime import timedelta

import pytest
from cached_workflows import W, caching

from durable_core import Cancelled, Failed, Finished, GiveUp, Retry, Suspended
from durable_flow.runtime import (
    Again,
    Worker,
    WorkflowCache,
    answer,
    cancel,
    delete,
    result,
    revive,
    send,
    signal,
    start,
    status,
    tell,
)
from durable_flow.runtime.events import StepRecorded
from durable_flow.runtime.run.caching import never_cache
from durable_flow.runtime.worker._cache.cache import Cache
from probe import Effect

MINUTE = timedelta(minutes=1)


async def three_answers(run):
    return [await run.input(int), *[await run.awaiting(key, int) for key in "abc"]]


async def same(number) -> int:
    return number


both_loads = pytest.mark.parametrize("lean", [False, True], ids=["with records", "without"])


@both_loads
async def test_every_kind_of_wait_ends_without_a_replay(lean):
    """RUN-CACHE: the workflow holds no claim meanwhile, and each turn has its own token."""
    flaky = Effect(ConnectionError(), 5)

    async def body(run):
        if run.workflow != W:
            return await run.input(int)
        await run.sleep("sleep", MINUTE)
        return [
            await run.awaiting("answer", int),
            await run.awaiting("signal", int),
            (await run.receive("message", int, after=None))[0].value,
            await run.child("child", "w/2", 4, returns=int),
            await run.step("retry", flaky, retry=Retry(first=MINUTE)),
            await run.awaiting("deadline", int, timeout=MINUTE, default=6),
            len(await run.receive("silence", int, after="inbox:" + "0" * 19 + "9", timeout=MINUTE)),
        ]

    async with caching(body, lean=lean) as world:
        store = world.store
        assert (await status(store, W)).state == "sleeping"
        for event in (
            None,
            lambda: answer(store, W, "answer", 1),
            lambda: signal(store, W, "signal", 2, once="id"),
            lambda: send(store, W, 3),
            None,
            None,
            None,
        ):
            if event is None:
                store.time.advance(2 * MINUTE)
            else:
                await event()
            await world.work()
        assert await result(store, W) == Finished([1, 2, 3, 4, 5, 6, 0])
        assert world.replays[W] == 1
    history = await store.checkpointer.history(W)
    for event in world.events:
        if isinstance(event, StepRecorded) and event.workflow == W:
            assert history[event.key].token == event.token


async def test_a_stream_goes_on_under_the_new_claim():
    async def speak() -> None:
        tell("a word")

    async def body(run):
        await run.awaiting("a", int)
        await run.step("speak", speak)

    async with caching(body) as world:
        await world.answer("a")
        assert [entry.value for entry in await world.store.checkpointer.published(W)] == ["a word"]


async def test_a_short_history_and_settle_always_replay():
    """RUN-CACHE: they leave no record of the cache."""
    async with caching(three_answers, min_records=32) as world:
        await world.answer("a")
        assert world.replays[W] == 2
        await answer(world.store, W, "b", 1)
        await Worker(world.store, cache=WorkflowCache(min_records=0)).settle(three_answers)
        assert "life:cached" not in await world.store.checkpointer.load(W)


async def test_the_oldest_workflow_leaves_a_full_cache():
    """RUN-CACHE: by count."""
    async with caching(three_answers, max_workflows=1) as world:
        await start(world.store, "w/2", 1)
        await world.work()
        await world.answer("a", workflow="w/2")
        await world.answer("a")
        assert world.replays == {W: 2, "w/2": 1}


async def test_a_workflow_that_has_grown_too_large_leaves():
    async with caching(texts, max_bytes=100_000) as world:
        await world.answer("a", "x")
        await world.answer("b", "x" * 100_000)
        assert world.replays[W] == 1
        await world.answer("c", "x")
        assert world.replays[W] == 2


async def texts(run):
    return len([await run.awaiting(key, str) for key in "abc"])


async def test_deferred_cleanup_runs_when_the_time_is_over_and_writes_nothing():
    cleaned, undo = asyncio.Event(), Effect(None)

    async def body(run):
        try:
            await three_answers(run)
        finally:
            cleaned.set()
            await run.step("undo", undo)

    async with caching(body, defer_cleanup=True) as world:
        await world.answer("a")
        assert not cleaned.is_set()
        world.store.time.advance(6 * MINUTE)
        await cleaned.wait()
    assert undo.runs == 0


# Which bodies are kept


async def in_finally(run, log):
    try:
        await three_answers(run)
    finally:
        log.append("ran")


async def in_bare_except(run, log):
    try:
        await three_answers(run)
    except:
        log.append("ran")
        raise


async def in_except_suspended(run, log):
    try:
        await three_answers(run)
    except ValueError:
        pass
    except KeyError, Suspended:
        log.append("ran")
        raise


async def in_except_of_a_variable(run, log, kind=BaseException):
    try:
        await three_answers(run)
    except kind:
        log.append("ran")
        raise


async def in_with(run, log):
    with contextlib.ExitStack() as stack:
        stack.callback(log.append, "ran")
        await three_answers(run)


async def in_with_around_a_group(run, log):
    async with contextlib.AsyncExitStack() as stack, asyncio.TaskGroup():
        stack.callback(log.append, "ran")
        await three_answers(run)


async def in_a_branch(run, log):
    await asyncio.gather(run.awaiting("other", int), in_finally(run, log))


async def in_an_outer_finally(run, log):
    try:
        try:
            raise ValueError
        except ValueError as error:
            await three_answers(run)
            log.append(error)
    finally:
        log.append("ran")


async def in_a_loop_over_a_generator(run, log):
    def rows():
        try:
            yield 1
        finally:
            log.append("ran")

    for _ in rows():
        await three_answers(run)


SHARED_SLOTS = asyncio.Semaphore(100)
LOCKS = weakref.WeakValueDictionary()


async def in_a_shared_semaphore(run, log):
    log.append("ran")
    async with SHARED_SLOTS:
        await three_answers(run)


async def in_a_lock_that_others_can_find(run, log):
    log.append("ran")
    async with LOCKS.setdefault("account", asyncio.Lock()):
        await three_answers(run)


async def in_with_around_the_wait_for_a_slot(run, log):
    slots = asyncio.Semaphore()

    async def holding():
        async with slots:
            await three_answers(run)

    async def queued():
        with contextlib.ExitStack():
            async with slots:
                pass

    log.append("ran")
    await asyncio.gather(holding(), queued())


async def in_a_manager_around_a_semaphore(run, log):
    @contextlib.asynccontextmanager
    async def manager():
        try:
            async with asyncio.Semaphore():
                yield
        finally:
            log.append("ran")

    async with manager():
        await three_answers(run)


async def with_a_call_in_the_arguments_of_a_cleanup(run, log):
    try:
        await three_answers(run)
    finally:
        await run.step("release", same, log.append("ran"))


async def with_an_await_in_the_arguments_of_a_cleanup(run, log):
    async def note():
        log.append("ran")

    try:
        await three_answers(run)
    finally:
        await run.step("release", same, await note())


async def with_the_step_of_something_else(run, log):
    class Motor:
        async def step(self):
            log.append("ran")

    motor = Motor()
    try:
        await three_answers(run)
    finally:
        await motor.step()


async def with_a_finally_around_the_step_of_a_cleanup(run, log):
    try:
        await three_answers(run)
    finally:
        try:
            await run.step("release", same, 1)
        finally:
            log.append("ran")


async def with_a_timer(run, log):
    log.append("ran")
    asyncio.get_running_loop().call_later(3_600, print)
    await three_answers(run)


async def opted_out(run, log):
    log.append("ran")
    never_cache()
    await three_answers(run)


@pytest.mark.parametrize(
    "body",
    [
        in_finally,
        in_bare_except,
        in_except_suspended,
        in_except_of_a_variable,
        in_with,
        in_with_around_a_group,
        in_a_branch,
        in_an_outer_finally,
        in_a_loop_over_a_generator,
        in_a_shared_semaphore,
        in_a_lock_that_others_can_find,
        in_with_around_the_wait_for_a_slot,
        in_a_manager_around_a_semaphore,
        with_a_call_in_the_arguments_of_a_cleanup,
        with_an_await_in_the_arguments_of_a_cleanup,
        with_the_step_of_something_else,
        with_a_finally_around_the_step_of_a_cleanup,
        with_a_timer,
        opted_out,
    ],
)
async def test_a_body_whose_code_a_suspension_would_run_is_replayed(body):
    """RUN-CACHE-SAME: that code runs at each wait."""
    log = []
    async with caching(lambda run: body(run, log)) as world:
        await world.answer("a")
        assert world.replays[W] == 2
        assert log == ["ran", "ran"]


async def in_except_exception(run):
    try:
        await three_answers(run)
    except (asyncio.InvalidStateError, Cancelled) as error:
        print(error)
    except Exception:
        print()


async def in_a_handler(run):
    try:
        raise ValueError
    except ValueError as error:
        return [await three_answers(run), str(error)]


async def in_a_group(run):
    async with asyncio.TaskGroup() as group:
        group.create_task(run.awaiting("other", int))
        await three_answers(run)


async def after_a_with(run):
    with contextlib.nullcontext():
        await run.step("step", same, 1)
    await asyncio.gather(three_answers(run), run.sleep("sleep", MINUTE))


@pytest.mark.parametrize("body", [in_except_exception, in_a_handler, in_a_group, after_a_with])
async def test_a_body_that_would_not_notice_is_kept(body):
    async with caching(body) as world:
        await world.answer("a")
        await world.answer("b")
        assert world.replays[W] == 1


@pytest.mark.parametrize("ending", ["answers", "cancellation", "eviction"])
async def test_the_step_of_a_cleanup_runs_once_and_only_at_the_end(ending):
    """RUN-CACHE-SAME"""
    release = Effect(1)

    async def body(run):
        try:
            await three_answers(run)
        finally:
            await run.step(f"release {run.workflow}", release, returns=int)

    async with caching(body) as world:
        await world.answer("a")
        await world.answer("b")
        assert (world.replays[W], release.runs) == (1, 0)
        if ending == "answers":
            await world.answer("c")
        elif ending == "cancellation":
            await cancel(world.store, W)
            await world.work()
    assert release.runs == (ending != "eviction")


async def test_a_group_that_is_ending_does_not_stand_in_for_the_block_around_it():
    """RUN-CACHE-SAME: the group waits for the cleanup of its task."""
    connection = threading.Lock()

    async def watch(run):
        try:
            await run.awaiting("never", int)
        finally:
            await run.step("release", Effect(ConnectionError()), retry=Retry(first=MINUTE))

    async def body(run):
        with connection:
            async with asyncio.TaskGroup() as group:
                group.create_task(watch(run))
                await run.awaiting("a", int)
                raise GiveUp("no")

    async with caching(body) as world:
        await world.answer("a")
        assert not connection.locked()


@pytest.mark.parametrize("holds_lock", [True, False])
async def test_a_manager_around_a_group_is_cached_only_without_other_blocks(holds_lock):
    """RUN-CACHE-SAME"""
    connection = threading.Lock()
    passes = []

    @contextlib.asynccontextmanager
    async def with_lock():
        with connection:
            async with asyncio.TaskGroup():
                yield

    @contextlib.asynccontextmanager
    async def without_lock():
        async with asyncio.TaskGroup():
            yield

    async def body(run):
        passes.append(None)
        async with with_lock() if holds_lock else without_lock():
            await run.awaiting("a", int)
            await run.awaiting("b", int)

    async with caching(body) as world:
        await world.answer("a")
        assert not connection.locked()
        assert (len(passes) > 1) == holds_lock


async def test_an_event_that_becomes_shared_is_waited_for():
    """RUN-SUSPEND-SHARED: the branch at the event has not run since the workflow was cached."""

    async def body(run):
        event = asyncio.Event()

        async def subscribe():
            await run.awaiting("a", int)
            contextvars.Context().run(asyncio.get_running_loop().call_later, 0.05, event.set)
            await run.awaiting("b", int)

        async def react():
            await event.wait()
            await run.step("react", reaction)

        await asyncio.gather(subscribe(), react())

    reaction = Effect(1)
    async with caching(body) as world:
        await world.answer("a")
        assert reaction.runs == 1


async def test_the_log_suggests_the_option_once(tune, caplog):
    tune(records_of_expensive_replay=1)
    async with caching(lambda run: in_finally(run, [])) as world:
        await world.answer("a")
    assert caplog.text.count("defer_cleanup=True") == 1
    assert "in_finally" in caplog.text


async def test_a_body_that_something_outside_moves_begins_nothing():
    """RUN-CACHE-SAME: it has no claim."""
    waits, effect = [], Effect(1)

    async def body(run):
        waits.append(asyncio.create_task(run.awaiting("a", int)))
        await asyncio.wait(waits[-1:])
        if waits[-1].cancelled():
            await run.step("step", effect)
        return waits[-1].result()

    async with caching(body) as world:
        waits[0].cancel()
        await world.answer("a")
        assert await result(world.store, W) == Finished(1)
    assert effect.runs == 0


# What may happen between two turns


@both_loads
async def test_a_step_that_another_worker_has_run_does_not_run_again(lean):
    """RUN-CACHE-FRESH: the workflow is replayed."""
    flaky = Effect(ConnectionError(), 5)

    async def body(run):
        return await run.step("a", flaky, retry=Retry(first=MINUTE)) + await run.awaiting("b", int)

    async with caching(body, lean=lean) as world:
        world.store.time.advance(2 * MINUTE)
        await world.elsewhere()
        await world.answer("b")
        assert await result(world.store, W) == Finished(6)
    assert flaky.runs == 2


@both_loads
async def test_an_id_that_is_deleted_and_started_again_begins_anew(lean):
    """RUN-CACHE-FRESH: although the new history has the same keys."""
    async with caching(three_answers, lean=lean) as world:
        await world.answer("a")
        await delete(world.store, W)
        await start(world.store, W, 2)
        for key, value in ("life:cached", -1), ("a", 2), ("b", 2):
            await world.store.checkpointer.supply(W, key, value)
        await world.work()
        await world.answer("c", 2)
        assert await result(world.store, W) == Finished([2, 2, 2, 2])


@both_loads
@pytest.mark.parametrize("is_elsewhere", [False, True])
async def test_again_begins_anew(lean, is_elsewhere):
    async def body(run):
        total = await run.input(int) + await run.awaiting("a", int)
        return Again(total) if total < 3 else total

    async with caching(body, lean=lean) as world:
        await answer(world.store, W, "a", 1)
        await (world.elsewhere() if is_elsewhere else world.work())
        await world.answer("a", 5)
        assert await result(world.store, W) == Finished(7)


async def test_a_cancellation_reaches_a_cached_workflow():
    undo = Effect(None)

    async def body(run):
        try:
            await three_answers(run)
        except Cancelled:
            await run.step("undo", undo)
            raise

    async with caching(body) as world:
        await cancel(world.store, W, "stop")
        await world.work()
        assert await result(world.store, W) == Failed("stop", cancelled=True)
    assert undo.runs == 1


async def test_the_deadline_cancels_a_cached_workflow():
    async with caching(three_answers) as world:
        await start(world.store, "w/2", 1, deadline=MINUTE)
        await world.work()
        await world.answer("a", workflow="w/2")
        world.store.time.advance(2 * MINUTE)
        await world.work()
        assert (await result(world.store, "w/2")).cancelled


async def test_a_message_starts_a_new_run_of_a_finished_workflow():
    async def body(run):
        return [await run.input(int), (await run.receive("read", int, after=None))[0].value]

    async with caching(body) as world:
        await send(world.store, W, 2)
        await world.elsewhere()
        await send(world.store, W, 4, start=3)
        await world.work()
        assert await result(world.store, W) == Finished([3, 4])


async def test_a_workflow_that_fails_after_a_wakeup_is_replayed_when_it_is_revived():
    effect = Effect(ConnectionError(), 5)

    async def body(run):
        await run.awaiting("a", int)
        return await run.step("step", effect, retry=Retry(attempts=1))

    async with caching(body) as world:
        await world.answer("a")
        assert await revive(world.store, W)
        await world.work()
        assert await result(world.store, W) == Finished(5)


async def test_a_load_that_fails_leads_to_a_replay(monkeypatch):
    async with caching(three_answers, lean=True) as world:
        load = world.store.checkpointer.load

        async def broken(workflow, /, *, skip=0):
            if skip:
                raise ConnectionError
            return await load(workflow)

        monkeypatch.setattr(world.store.checkpointer, "load", broken)
        await world.answer("a")
        assert [wait.key for wait in (await status(world.store, W)).waiting] == ["b"]


async def test_what_came_between_two_turns_returns_in_the_order_of_a_replay():
    """RUN-ORDER: stored results first, then messages, then timers."""

    async def body(run):
        order = []

        async def note(name, call):
            await call
            order.append(name)

        await asyncio.gather(
            note("late", run.sleep("late", 2 * MINUTE)),
            note("soon", run.awaiting("soon", int, timeout=MINUTE, default=0)),
            note("message", run.receive("message", int, after=None)),
            note("b", run.awaiting("b", int)),
            note("a", run.awaiting("a", int)),
        )
        return order

    async with caching(body) as world:
        world.store.time.advance(3 * MINUTE)
        await send(world.store, W, 1)
        await answer(world.store, W, "a", 1)
        await world.answer("b")
        assert await result(world.store, W) == Finished(["a", "b", "message", "soon", "late"])
        assert world.replays[W] == 1


async def test_a_wakeup_does_not_load_the_whole_history(monkeypatch):
    """RUN-CACHE-COST"""

    async def body(run):
        if run.workflow != W:
            return await run.awaiting("go", int)
        async with asyncio.TaskGroup() as group:
            for number in range(20):
                group.create_task(run.child(f"c{number}", f"w/c{number}", returns=int))

    found = []

    async with caching(body, lean=True) as world:
        load = world.store.checkpointer.load
        await world.answer("go", workflow="w/c0")

        async def counted(workflow, /, *, skip=0):
            found.append(len(records := await load(workflow, skip=skip)))
            return records

        monkeypatch.setattr(world.store.checkpointer, "load", counted)
        await world.answer("go", workflow="w/c1")
        assert 0 < max(found) < 15


@pytest.mark.parametrize("why", ["shutdown", "expiry"])
async def test_many_workflows_leave_the_cache_a_few_at_a_time(why, monkeypatch):
    """RUN-CACHE-PACED: the application's tasks run in between."""
    evicted, per_turn, caches = [], [], []
    evict = Cache.evict
    monkeypatch.setattr(Cache, "evict", lambda cache, one: evicted.append(evict(cache, one)))
    put = Cache.put
    monkeypatch.setattr(
        Cache, "put", lambda cache, *rest: caches.append(cache) or put(cache, *rest)
    )

    async def application():
        while len(evicted) < 100:
            before = len(evicted)
            await asyncio.sleep(0)
            per_turn.append(len(evicted) - before)

    async with caching(three_answers, max_idle=MINUTE) as world:
        for number in range(2, 101):
            await start(world.store, f"w/{number}", 1)
        await world.work()
        watching = asyncio.create_task(application())
        await asyncio.sleep(0)
        if why == "expiry":
            world.store.time.advance(2 * MINUTE)
            caches[0].expire()
            await watching
    await watching
    assert sum(per_turn) == 100
    assert max(per_turn) < 30
