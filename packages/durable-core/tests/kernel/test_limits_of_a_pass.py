"""What a workflow function must not do, and what ends with a pass."""

import asyncio
import gc
import weakref
from contextlib import suppress
from contextvars import Context
from datetime import timedelta

import anyio
import pytest
from application import application
from services import HOUR, has_failed

from durable_core import (
    Blocked,
    Cancelled,
    Completed,
    DurableError,
    Finished,
    Retry,
    Sleeping,
    Worker,
)
from durable_core.errors import Misconfigured
from probe import Effect, Held


@pytest.mark.parametrize("options", [{}, {"failures": (Exception,)}, {"retry": Retry()}])
async def test_a_call_inside_a_step_is_refused_and_the_mended_workflow_goes_on(w, options):
    is_mended = False

    async def main(run):
        async def outer() -> str:
            return await (w.do("inner") if is_mended else w.step(run, "inner"))

        try:
            return await run.step("outer", outer, **options)
        except Exception:
            return await w.step(run, "fallback")

    assert has_failed(await w.start(main), "step 'outer' of workflow 'main/1' makes the call")
    is_mended = True
    await w.retry()
    assert (await w.work(), w.done) == (Finished("inner"), ["inner"])


async def test_a_step_may_read_the_input(w):
    async def main(run):
        async def read() -> None:
            return await run.input(type(None))

        return await run.step("read", read)

    assert await w.start(main) == Finished(None)


async def test_a_compiled_function_is_refused_by_the_worker_and_by_resume(probe):
    class Compiled:
        __code__ = (lambda: None).__code__
        __module__ = "shop"

        def __call__(self, run):
            raise AssertionError

    with pytest.raises(Misconfigured, match="is compiled"):
        await Worker(probe.durable).settle({"order": Compiled()})
    with pytest.raises(Misconfigured, match="is compiled"):
        await probe.advance(Compiled())


async def test_a_workflow_stands_still_for_one_lease_at_most(probe):
    outside = application()

    async def main(run):
        with suppress(Exception):
            await outside(asyncio.Event().wait())
        await run.step("fallback", Effect(1), returns=int)

    with pytest.raises(DurableError, match=r"'w' has stood still .* do that in a step"):
        await probe.advance(main, alive=timedelta(milliseconds=10))
    assert await probe.keys() == []


@pytest.mark.parametrize("is_global", [False, True])
async def test_no_workflow_waits_for_a_global_lock_in_silence(probe, is_global):
    shared = asyncio.Lock()
    await shared.acquire()

    async def main(run):
        lock = shared if is_global else asyncio.Lock()

        async def ask(key):
            async with lock:
                await run.awaiting(key, bool)

        await asyncio.gather(ask("a"), ask("b"), run.awaiting("c", bool))

    if is_global:
        with pytest.raises(DurableError, match="taken outside the workflow"):
            await probe.advance(main)
    else:
        assert await probe.advance(main) == Blocked(("a", "c"), ())


async def test_a_loop_of_short_timers_leaves_its_worker_after_a_lease(probe):
    async def main(run):
        paid = asyncio.create_task(run.awaiting("paid", bool))
        while not paid.done():  # noqa: ASYNC110
            await asyncio.sleep(0.005)

    assert isinstance(await probe.advance(main, alive=timedelta(milliseconds=20)), Sleeping)


async def test_a_timeout_of_anyio_ends_a_task_group(w):
    async def main(run):
        with anyio.move_on_after(HOUR.total_seconds()):
            return await run.each("page", w.do, "ab", retry=Retry(9 * HOUR, 9 * HOUR))
        return "late"

    await w.start(main, a=1, b=1)
    assert await w.work(1) == Finished("late")


async def test_a_timeout_waits_for_a_step_with_at_most_once(probe):
    pay = Held("paid")

    async def main(run):
        asyncio.get_running_loop().call_later(0.02, pay.go.set)
        with suppress(TimeoutError):
            async with asyncio.timeout(0.01):
                await run.step("pay", pay, returns=str, at_most_once=True)

    assert await probe.advance(main) == Completed(None)
    assert (pay.ending, "pay" in await probe.keys()) == ("returned", True)


async def test_a_failure_waits_for_the_steps_that_nothing_has_cancelled(probe):
    async def main(run):
        slow = run.step("slow", asyncio.sleep, 0.01, "done", returns=str)
        await asyncio.gather(slow, run.step("bad", Effect(ValueError("no")), returns=str))

    with pytest.raises(ValueError, match="no"):
        await probe.advance(main)
    assert "slow" in await probe.keys()


async def test_a_task_that_outlives_a_suspension_is_cancelled_and_writes_nothing(probe):
    async def orphan(run):
        try:
            await asyncio.Event().wait()
        finally:
            await run.step("late", Effect(1), returns=int)

    async def main(run):
        probe.leave(orphan(run))
        await run.awaiting("a", str)

    assert await probe.advance(main) == Blocked(("a",), ())
    assert probe.kept[0].cancelled()
    assert await probe.keys() == []


async def test_a_message_that_came_during_the_pass_is_read_by_the_next(probe):
    async def ask() -> None:
        await probe.inner.append("w", "answer")

    async def main(run):
        await run.step("ask", ask)
        return (await run.receive("reply", str, after=None))[0].value

    await probe.advance(main)
    assert await probe.advance(main) == Completed("answer")


@pytest.mark.parametrize("end", ["suspends", "fails"])
async def test_the_collector_frees_what_a_pass_has_held(probe, end):
    held = []

    async def main(run):
        witness = Effect(ValueError("no") if end == "fails" else 1)
        held.append(weakref.ref(witness))
        await run.step("a", witness, returns=int)
        await run.awaiting("b", int)

    with suppress(ValueError):
        await probe.advance(main)
    await asyncio.sleep(0)
    gc.collect()
    assert held[0]() is None


async def test_call_later_is_durable(w):
    async def main(run):
        paid = asyncio.create_task(run.awaiting("paid", bool))
        asyncio.get_running_loop().call_later(HOUR.total_seconds(), paid.cancel)
        await asyncio.wait([paid])
        return paid.cancelled()

    assert await w.start(main) is None
    assert await w.work(1) == Finished(True)


async def test_a_timeout_that_is_over_ends_the_wait_of_a_cleanup_after_its_step(w):
    async def main(run):
        with suppress(TimeoutError):
            async with asyncio.timeout(HOUR.total_seconds()):
                try:
                    await run.awaiting("paid", bool)
                except Cancelled:
                    await w.step(run, "refund")
                    await run.awaiting("refunded", bool)
        return "late"

    await w.start(main)
    await w.cancel()
    w.clock.advance(2 * HOUR)
    assert (await w.work(), w.done) == (Finished("late"), ["refund"])


async def test_a_timeout_that_is_over_only_in_a_replay_does_not_hide_a_result(w):
    seconds = HOUR.total_seconds()

    async def main(run):
        try:
            async with asyncio.timeout(seconds):
                await w.step(run, "quote")
        except TimeoutError:
            await w.step(run, "fallback")
        await run.sleep("end", HOUR)

    await w.start(main)
    seconds = 0
    assert (await w.work(1), w.done) == (Finished(None), ["quote"])


async def test_a_task_with_an_empty_context_may_wait(probe):
    async def main(run):
        await Context().run(asyncio.create_task, run.awaiting("go", int))

    assert await probe.advance(main) == Blocked(("go",), ())


async def test_a_step_that_fails_after_the_return_fails_the_workflow(w):
    async def main(run):
        mail = asyncio.create_task(w.step(run, "mail", retry=Retry(attempts=1)))
        return mail.done()

    assert has_failed(await w.start(main, mail=1), "mail")


async def test_a_failure_that_each_replay_withdraws_anew_ends_the_pass(w, monkeypatch):
    async def always(*_):
        return True

    async def main(run):
        try:
            await run.awaiting("paid", bool)
        except Cancelled:
            raise ValueError("no refund") from None

    await w.start(main)
    await w.cancel()
    monkeypatch.setattr("durable_core._kernel.driver.stopping.Stopping.replace_failure", always)
    failed = await w.work()
    assert "no refund (it was cancelled, and has failed in 100 replays since" in failed.reason
    assert not failed.cancelled
