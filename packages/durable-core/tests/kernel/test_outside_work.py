"""Threads, other libraries and the application's loop, as a workflow function uses them."""

import asyncio
import time
from types import ModuleType

import anyio
import anyio.to_thread
import pytest
from services import CANCELLED, HOUR, has_failed

from durable_core import Finished
from durable_core.run import register_framework


@pytest.mark.parametrize("to_thread", [asyncio.to_thread, anyio.to_thread.run_sync])
async def test_threads_end_in_the_order_of_their_start(w, to_thread):
    delays = [0.02, 0.01, 0]

    async def main(run):
        order = []

        async def one(number):
            await to_thread(time.sleep, delays[number])
            order.append(number)

        await asyncio.gather(*map(one, range(3)))
        w.done.append(order)
        await run.sleep("pause", HOUR / 2)

    await w.start(main)
    delays.reverse()
    assert (await w.work(1), w.done) == (Finished(None), [[0, 1, 2]] * 2)


async def test_no_ending_overtakes_a_thread(w):
    async def main(run):
        step = asyncio.create_task(w.step(run, "a"))
        await asyncio.to_thread(time.sleep, 0.01)
        was_done = step.done()
        await step
        await run.sleep("pause", HOUR / 2)
        return was_done

    await w.start(main)
    assert await w.work(1) == Finished(False)


async def test_a_thread_may_call_the_workflow(w):
    async def main(run):
        loop = asyncio.get_running_loop()

        def work():
            return [asyncio.run_coroutine_threadsafe(w.step(run, x), loop).result() for x in "ab"]

        done = await asyncio.to_thread(work)
        await run.sleep("pause", HOUR / 2)
        return done

    await w.start(main)
    assert (await w.work(1), w.done) == (Finished(["a", "b"]), ["a", "b"])


async def test_a_thread_that_waits_for_a_signal_does_not_hold_the_pass(w, monkeypatch):
    monkeypatch.setattr("durable_core._kernel.driver.driver._LINGER", 0.01)

    async def main(run):
        loop = asyncio.get_running_loop()
        return await asyncio.to_thread(
            lambda: asyncio.run_coroutine_threadsafe(run.awaiting("paid", bool), loop).result()
        )

    assert await w.start(main) is None
    await w.signal("paid")
    assert await w.work() == Finished(True)


async def test_a_pass_stays_for_a_thread_that_works_beside_a_wait(w, monkeypatch):
    monkeypatch.setattr("durable_core._kernel.driver.driver._LINGER", 0.001)

    async def main(run):
        loop = asyncio.get_running_loop()

        def work():
            for name in "ab":
                asyncio.run_coroutine_threadsafe(w.step(run, name), loop).result()
                time.sleep(0.02)

        await asyncio.gather(asyncio.to_thread(work), run.awaiting("paid", bool))

    assert (await w.start(main), w.done) == (None, ["a", "b"])


async def test_the_steps_of_a_thread_in_a_cleanup_are_protected(w):
    async def main(run):
        loop = asyncio.get_running_loop()
        try:
            await run.sleep("pause", HOUR)
        finally:
            await asyncio.to_thread(
                lambda: asyncio.run_coroutine_threadsafe(w.step(run, "a"), loop).result()
            )

    await w.start(main)
    await w.cancel()
    assert (await w.work(), w.done) == (CANCELLED, ["a"])


async def test_a_workflow_may_await_a_task_of_the_application(w):
    task = asyncio.create_task(asyncio.sleep(0.01, "closed"))

    async def main(run):
        return await task

    assert await w.start(main) == Finished("closed")


async def test_an_anyio_timeout_interrupts_a_step(w):
    async def hang() -> None:
        await asyncio.Event().wait()

    async def main(run):
        with anyio.move_on_after(0.01) as scope:
            await run.step("slow", hang)
        await run.sleep("pause", HOUR / 2)
        return [scope.cancelled_caught, asyncio.current_task().cancelling()]

    await w.start(main)
    assert await w.work(1) == Finished([True, 0])


async def test_an_abandoned_generator_is_closed_in_the_workflow(w):
    async def pages(run):
        try:
            yield await w.step(run, "page")
        finally:
            await w.step(run, "close")

    async def main(run):
        async for _ in pages(run):
            break
        await run.sleep("pause", HOUR / 2)

    await w.start(main)
    assert (await w.work(1), w.done) == (Finished(None), ["page", "close"])


async def test_a_plain_task_has_the_protection_of_its_place(w):
    async def main(run):
        try:
            await asyncio.Task(run.sleep("pause", HOUR))
        finally:
            await asyncio.Task(w.step(run, "clean up"))

    await w.start(main)
    await w.cancel()
    assert (await w.work(), w.done) == (CANCELLED, ["clean up"])


async def test_a_global_lock_is_not_bound_to_a_workflow(w):
    lock = asyncio.Lock()

    async def hold(work):
        async with lock:
            await work

    async def main(run):
        await asyncio.gather(hold(w.step(run, "a")), hold(w.step(run, "b")))

    assert await w.start(main) == Finished(None)
    await asyncio.gather(hold(asyncio.sleep(0)), hold(asyncio.sleep(0)))


async def test_the_finally_of_a_framework_protects_no_step(w):
    framework = ModuleType("some_framework_with_finally")
    exec("async def go(a, b):\n try: await a()\n finally: await b()", vars(framework))
    register_framework(framework)

    async def main(run):
        await framework.go(lambda: w.step(run, "a"), lambda: w.step(run, "b"))

    w.during["a"] = w.cancel_noticeably
    assert (await w.start(main), w.done) == (CANCELLED, ["a"])


async def test_polling_without_a_pause_is_refused(w):
    async def main(run):
        task = asyncio.create_task(w.step(run, "a"))
        while not task.done():  # noqa: ASYNC110
            await asyncio.sleep(0)

    assert has_failed(await w.start(main), "polls without a pause")


async def test_as_completed_refuses_coroutines(w):
    async def main(run):
        for call in asyncio.as_completed([w.step(run, "a")]):
            await call

    assert has_failed(await w.start(main), "as_completed")
