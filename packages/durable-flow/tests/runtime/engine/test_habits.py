"""The warning of a cleanup in `except asyncio.CancelledError`."""

import asyncio
import inspect
import logging
import warnings
from asyncio import CancelledError as Stopped
from contextlib import suppress
from datetime import timedelta
from types import ModuleType

import pytest

from durable_conformance.testing import ManualClock, MemoryDurable, crash_everywhere
from durable_core import Cancelled, Failed, Finished
from durable_flow.runtime import Worker, WorkflowCache, cancel, result, start
from durable_flow.runtime.run import register_framework

DAY = timedelta(days=1)
WEEK = 7 * DAY.total_seconds()
BOTH = (asyncio.CancelledError, Cancelled)
SKIPPED = "except asyncio.CancelledError"


async def do() -> None:
    pass


async def play(function, *, cancels=False, cache=None, is_refused=False):
    """Runs two workflows to their ends, and returns the records of the last."""
    clock = ManualClock()
    store = MemoryDurable(clock=clock)
    worker = Worker(store, cache=cache)
    for workflow in ("order/1", "order/2"):
        await start(store, workflow)
        await worker.settle({"order": function})
        if cancels:
            await cancel(store, workflow, "withdrawn")
        else:
            clock.advance(DAY)
        await worker.settle({"order": function})
        ended = await result(store, workflow)
        if is_refused:
            assert "has skipped its `except asyncio.CancelledError`" in ended.reason
        else:
            assert ended in (Finished(None), Failed("withdrawn", cancelled=True))
    return await store.checkpointer.load("order/2")


# Cleanups that `cancel` skips


async def skipped(run, wait=None):
    try:
        await (wait or run.sleep("rest", DAY))
    except asyncio.CancelledError:
        await run.step("refund", do)
        raise


async def group_of(*branches):
    async with asyncio.TaskGroup() as group:
        for one in branches:
            group.create_task(one)


async def around_gather(run):
    await skipped(run, asyncio.gather(run.sleep("a", DAY), run.sleep("b", DAY)))


async def around_group(run):
    await skipped(run, group_of(run.sleep("a", DAY), run.sleep("b", DAY)))


async def with_a_star(run):
    try:
        await group_of(run.sleep("a", DAY), run.sleep("b", DAY))
    except* KeyError:
        pass
    except* Stopped:
        await run.step("refund", do)


async def without_a_star(run):
    try:
        await group_of(run.sleep("a", DAY), run.sleep("b", DAY))
    except BOTH:
        await run.step("refund", do)


async def in_group(run):
    await group_of(skipped(run))


async def in_second_branch(run):
    await asyncio.gather(run.sleep("a", DAY), skipped(run))


async def caught_by_a_caller(run):
    try:
        await skipped(run)
    except Cancelled:
        await run.step("mail", do)


async def among_other_blocks(run):
    try:
        try:
            async with asyncio.Lock():
                await run.sleep("rest", DAY)
        finally:
            await run.step("unlock", do)
    except KeyError:
        return
    except (Exception, asyncio.CancelledError) as error:
        if error:
            await asyncio.shield(run.step("refund", do))


async def around_a_timeout(run):
    try:
        async with asyncio.timeout(WEEK):
            await run.sleep("rest", DAY)
    except asyncio.CancelledError:
        await run.step("refund", do)


async def beside_a_heartbeat(run):
    heartbeat = asyncio.create_task(run.sleep("beat", DAY))
    try:
        await run.awaiting("paid", bool)
    except asyncio.CancelledError:
        await run.step("refund", do)
    finally:
        heartbeat.cancel()


async def cancels_in_the_handler(run):
    task = asyncio.create_task(run.sleep("rest", DAY))
    try:
        await task
    except asyncio.CancelledError:
        task.cancel()
        await run.step("refund", do)


async def imports_it_itself(run):
    from asyncio import CancelledError

    try:
        await run.sleep("rest", DAY)
    except CancelledError:
        await run.step("refund", do)


@pytest.mark.parametrize(
    "function",
    [
        *(skipped, around_gather, around_group, with_a_star, in_group, in_second_branch),
        *(caught_by_a_caller, among_other_blocks, around_a_timeout, beside_a_heartbeat),
        *(cancels_in_the_handler, imports_it_itself, without_a_star),
    ],
)
async def test_a_skipped_cleanup_is_logged_once(function, caplog):
    """RUN-HABIT-SKIPPED, RUN-CANCEL-PASSED-BY"""
    assert "refund" not in await play(function, cancels=True, is_refused=True)
    assert caplog.text.count("cancel has skipped the") == 1


@pytest.mark.parametrize("cache", [None, WorkflowCache(min_records=0, defer_cleanup=True)])
async def test_the_warning_names_the_workflow_and_the_line_of_the_handler(cache, caplog):
    await play(skipped, cancels=True, cache=cache, is_refused=True)
    (line,) = (message for message in caplog.messages if "cancel has skipped the" in message)
    assert line.startswith("order/1: ")
    assert f"skipped ({__file__}:{inspect.getsourcelines(skipped)[1] + 3})" in line


async def catches_both(run):
    try:
        await run.sleep("rest", DAY)
    except asyncio.CancelledError, Cancelled:
        await run.step("refund", do)
        raise


async def catches_a_named_tuple(run):
    try:
        await run.sleep("rest", DAY)
    except BOTH:
        await run.step("refund", do)
        raise


async def catches_both_around_a_group(run):
    try:
        await group_of(run.sleep("a", DAY), run.sleep("b", DAY))
    except* asyncio.CancelledError, Cancelled:
        await run.step("refund", do)
        raise


async def is_entered_in_a_cleanup(run):
    try:
        await run.awaiting("paid", bool)
    except Cancelled:
        with suppress(TimeoutError):
            async with asyncio.timeout(0):
                await skipped(run)


async def cleans_up_in_finally(run):
    try:
        await run.sleep("rest", DAY)
    finally:
        await run.step("refund", do)


async def has_a_bare_except(run):
    try:
        await run.sleep("rest", DAY)
    except asyncio.CancelledError:
        await run.step("note", do)
    except:
        await run.step("refund", do)
        raise


async def caught_further_in(run):
    try:
        try:
            await run.sleep("rest", DAY)
        except Cancelled:
            await run.step("refund", do)
    except asyncio.CancelledError:
        await run.step("note", do)


async def stops_its_task(run):
    task = asyncio.create_task(skipped(run))
    try:
        await run.awaiting("paid", bool)
    finally:
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task


@pytest.mark.parametrize(
    "function",
    [
        *(catches_both, catches_a_named_tuple, cleans_up_in_finally, has_a_bare_except),
        *(caught_further_in, stops_its_task, catches_both_around_a_group, is_entered_in_a_cleanup),
    ],
)
async def test_twin_a_cleanup_that_runs_is_quiet(function, caplog):
    """RUN-HABIT-SKIPPED"""
    assert "refund" in await play(function, cancels=True)
    assert SKIPPED not in caplog.text


async def only_passes(run):
    try:
        await asyncio.create_task(run.sleep("rest", DAY))
    except asyncio.CancelledError:
        pass
    else:
        await run.step("ship", do)
    await run.step("mail", do)


async def declares_the_skip(run):
    try:
        await run.sleep("rest", DAY)
    except asyncio.CancelledError:
        await run.step("note", do)
    except Cancelled:
        raise


async def passes_it_to_its_tasks(run):
    first, second = (asyncio.create_task(run.sleep(name, DAY)) for name in "ab")
    try:
        await asyncio.gather(first, second)
    except asyncio.CancelledError:
        first.cancel()
        second.cancel()
        await asyncio.wait([first])
        await second
        raise


async def in_its_own_timeout(run):
    async with asyncio.timeout(WEEK):
        try:
            await run.sleep("rest", DAY)
        except asyncio.CancelledError:
            await run.step("too late", do)
            raise


async def in_the_timeout_of_a_caller(run):
    async with asyncio.timeout(WEEK):
        await skipped(run)


async def in_a_branch_in_a_timeout(run):
    async with asyncio.timeout(WEEK):
        await in_second_branch(run)


async def in_wait_for(run):
    await asyncio.wait_for(skipped(run), WEEK)


async def stop(tasks):
    _ = [task.cancel() for task in tasks]


async def in_a_race(run):
    tasks = [asyncio.create_task(one) for one in (skipped(run), run.awaiting("paid", bool))]
    done, pending = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    await stop(pending)
    next(task for task in tasks if task in done).result()


async def abort_on_request(run, task):
    await run.awaiting("abort", bool)
    task.cancel()


async def around_a_task_that_another_cancels(run):
    work = asyncio.create_task(run.sleep("rest", DAY))
    watcher = asyncio.create_task(abort_on_request(run, work))
    try:
        await work
    except asyncio.CancelledError:
        await run.step("aborted", do)
    await watcher


async def in_a_function_that_its_task_cancels(run):
    watcher = asyncio.create_task(abort_on_request(run, asyncio.current_task()))
    await skipped(run)
    await watcher


class Rental:
    async def rent(self, run):
        self.task = asyncio.create_task(skipped(run))
        await self.task

    def on_abort(self):
        self.task.cancel()


async def in_a_task_that_a_method_cancels(run):
    await Rental().rent(run)


async def returns_through_finally_and_with(run):
    async with asyncio.Semaphore():
        try:
            await run.sleep("rent", DAY)
        except asyncio.CancelledError:
            return
        finally:
            await run.step("refund", do)


async def catches_a_local_variable(run, stop=Cancelled):
    try:
        await run.sleep("rent", DAY)
    except asyncio.CancelledError, stop:
        await run.step("refund", do)
        raise


async def catches_an_expression(run):
    try:
        await run.sleep("rent", DAY)
    except asyncio.CancelledError:
        await run.step("aborted", do)
        raise
    except (*BOTH, OSError):
        await run.step("refund", do)
        raise


@pytest.mark.parametrize(
    "function",
    [
        *(only_passes, declares_the_skip, passes_it_to_its_tasks, in_its_own_timeout),
        *(in_the_timeout_of_a_caller, in_a_branch_in_a_timeout, in_wait_for, in_a_race),
        *(around_a_task_that_another_cancels, in_a_function_that_its_task_cancels),
        *(in_a_task_that_a_method_cancels, returns_through_finally_and_with),
        *(catches_a_local_variable, catches_an_expression),
    ],
)
async def test_twin_a_handler_with_another_purpose_is_quiet(function, caplog):
    """RUN-HABIT-SKIPPED"""
    await play(function, cancels=True)
    assert SKIPPED not in caplog.text


async def test_twin_a_framework_is_quiet(caplog, monkeypatch):
    """RUN-HABIT-SKIPPED"""
    monkeypatch.setitem(globals(), "__name__", "a_framework")  # a registration lasts for good
    register_framework(ModuleType("a_framework"))
    await play(skipped, cancels=True)
    assert not caplog.messages


# Crash tests


async def test_each_crash_test_warns_whatever_is_logged(caplog):
    """RUN-HABIT-TESTED"""
    caplog.set_level(logging.ERROR, "durable_core")
    for _ in range(2):
        with pytest.warns(UserWarning, match=SKIPPED) as caught:
            await crash_everywhere(skipped)
        assert [one.filename for one in caught] == [__file__]


async def test_twin_a_crash_test_still_passes_where_warnings_are_errors():
    """RUN-HABIT-TESTED"""
    with warnings.catch_warnings(record=True, action="error"):
        assert (await crash_everywhere(skipped)).value is None


@pytest.mark.parametrize("function", [catches_both, in_its_own_timeout, in_wait_for])
async def test_twin_the_crash_test_of_a_right_program_is_quiet(function):
    with warnings.catch_warnings(record=True, action="error") as caught:
        await crash_everywhere(function)
    assert not caught
