"""Steps that are cancelled, time out or fail at an awkward moment."""

import asyncio
import inspect
import threading
from contextlib import suppress
from datetime import timedelta

import pytest
from orders import ORDER, Orders

from durable_core import Completed, Finished, keys
from durable_flow.limit import Limit
from durable_flow.runtime import Worker, cancel, in_thread, result, start
from durable_flow.runtime.execution import resume, step_context
from probe import Effect, Held

MOMENT = timedelta(milliseconds=1)
RATE = Limit("api", per_minute=1)


async def let_the_pass_run():
    for _ in range(200):
        await asyncio.sleep(0)


async def advance(probe, body):
    """Is `Probe.advance` on the whole store."""
    holder = await probe.take()
    options = {"durable": probe.durable, "monotonic": probe.clock.monotonic}
    try:
        return await resume(probe.inner, holder, body, **options)
    finally:
        await probe.inner.release(holder)


# Threads


async def cancel_in_thread(probe, value):
    """Cancels a pass during a plain step, which then returns a value."""
    began, go = threading.Event(), threading.Event()

    def charge() -> object:
        began.set()
        go.wait(60)
        return value

    running = asyncio.create_task(advance(probe, lambda run: run.step("a", charge)))
    await asyncio.to_thread(began.wait, 60)
    running.cancel()
    await let_the_pass_run()
    go.set()
    with pytest.raises(asyncio.CancelledError):
        await running


@pytest.mark.parametrize("is_coroutine", [True, False])
async def test_an_awaitable_that_a_cancelled_thread_returns_is_no_result(probe, is_coroutine):
    """RUN-STEP-PLAIN"""
    work = Effect(1)() if is_coroutine else asyncio.Future()
    await cancel_in_thread(probe, work)
    assert await probe.keys() == []
    assert not is_coroutine or inspect.getcoroutinestate(work) == inspect.CORO_CLOSED


async def test_in_thread_raises_the_function_s_error_outside_a_workflow():
    with pytest.raises(ValueError, match="tea"):
        await in_thread(int)("tea")


async def test_a_step_context_may_have_no_signature(probe):
    """RUN-STEP-CONTEXT: as a class that is built in, or derives from one."""
    seen = []

    class Unit(dict):
        def __enter__(self):
            seen.append("entered")

        def __exit__(self, *_):
            pass

    with step_context(Unit):
        await probe.advance(lambda run: run.step("a", Effect(1), returns=int))
    assert seen == ["entered"]


# Timeouts


async def hold_the_write(probe, function):
    """Runs a step whose timers fire while its result is being written."""
    writing = probe.gate("record", "a")
    running = asyncio.create_task(
        probe.advance(lambda run: run.step("a", function, timeout=MOMENT))
    )
    await writing.reached.wait()
    await asyncio.sleep(2 * MOMENT.total_seconds())  # ends after each earlier timer
    writing.open()
    return await running


async def test_a_slow_write_after_a_timeout_is_not_logged_as_a_hung_step(probe, tune, caplog):
    """RUN-STEP-TIMEOUT"""

    async def search() -> str:
        with suppress(asyncio.CancelledError):
            await asyncio.Event().wait()
        return "best so far"

    tune(wait_for_timed_out_step=0)
    assert await hold_the_write(probe, search) == Completed("best so far")
    assert "cannot be stopped" not in caplog.text


# Cancelled workflows


class OwnLimit:
    """A limit of the application's, which has no wait list."""

    def entrance(self, claim, checkpointer):
        return self

    async def run(self, call, attempt):
        return await attempt()

    def stop_waiting(self, call):
        pass


async def test_a_limit_without_a_wait_list_may_follow_one_that_has_one(probe):
    """RUN-STEP-WITHDRAW"""
    await probe.supply_now(f"{keys.WAIT_LISTS}1", ["gpu"])
    outcome = await advance(
        probe, lambda run: run.step("a", Effect(1), returns=int, limit=OwnLimit())
    )
    assert outcome == Completed(1)


async def test_a_refused_cancellation_runs_no_transaction_of_a_cleanup():
    """RUN-ADDED-REFUSED: nothing was rented, so nothing is given back."""
    shop = Orders()

    async def nothing() -> None:
        pass

    async def old(run):
        await shop.step(run, "charge")
        await run.awaiting("shipped", bool)

    async def new(run):
        await run.step("rent", nothing)
        try:
            await run.step("train", nothing)
        finally:
            await run.transact("give back", lambda _: shop.apply("give back"), str)

    await shop.run(old)
    await cancel(shop.store, ORDER, "enough")
    assert "its cleanup would miss 'charge'" in (await shop.work(new)).reason
    assert shop.done == ["charge"]


# Other endings


@pytest.mark.parametrize("is_in_step", [False, True])
async def test_a_coroutine_that_is_thrown_away_raises_no_failure(probe, is_in_step):
    """RUN-STEP-EXIT: the garbage collector closes the coroutines of an abandoned loop."""
    reply, tasks = asyncio.Future(), asyncio.Queue()

    async def wait() -> object:
        tasks.put_nowait(asyncio.current_task())
        return await reply

    running = asyncio.create_task(
        probe.advance(lambda run: run.step("a", wait) if is_in_step else wait())
    )
    task = await tasks.get()
    await let_the_pass_run()
    task.get_coro().close()
    reply.set_result(1)  # ends the task, which finds its coroutine closed
    await asyncio.gather(running, return_exceptions=True)
    assert await probe.keys() == []


async def test_a_failure_in_a_long_each_stops_no_other_item(probe, tune):
    """RUN-EACH: only some of its items have a task at a time."""
    tune(tasks_of_each=2)
    fetch = Effect(ConnectionError("page 0"), 1)
    with pytest.raises(ConnectionError, match="page 0"):
        await probe.advance(lambda run: run.each("page", fetch, range(5), at_once=1, returns=int))
    assert fetch.runs == 5


async def test_a_transaction_that_fails_after_the_return_is_logged(monkeypatch, caplog):
    """RUN-STEP-LATE-FAILURE"""
    shop, transact, tasks = Orders(), Held(ConnectionError()), []
    monkeypatch.setattr(shop.store.checkpointer, "transact", transact)

    async def order(run):
        tasks.append(asyncio.create_task(run.transact("pay", dict.clear, object)))
        await transact.began.wait()
        transact.go.set()

    await shop.run(order, attempts=1)
    assert "failed after the workflow function had returned" in caplog.text


async def render(*_) -> None:
    pass


async def test_a_step_that_a_parked_answer_will_cancel_takes_no_slot(probe):
    """RUN-STEP-WITHDRAW: the clock stands still, so the rate allows one step."""
    store = probe.durable

    async def try_when_told(run):
        await run.awaiting("go", bool)
        await run.step("try", render, limit=RATE)

    async def job(run):
        trying = asyncio.create_task(try_when_told(run))
        await run.awaiting("give up", bool)
        trying.cancel()
        await asyncio.wait([trying])
        await run.step("fallback", render, limit=RATE)

    await start(store, "job/1")
    await Worker(store).settle(job)
    for name in "go", "give up":
        await store.checkpointer.supply("job/1", name, True)
    await store.scheduler.make_due("job/1")
    await Worker(store).settle(job)
    assert await result(store, "job/1") == Finished(None)


async def test_eager_tasks_replay_a_long_each_without_recursion(probe):
    """RUN-EACH-LAZY: a recorded step ends without waiting, and then begins the next one."""
    pages = range(1000)
    for page in pages:
        await probe.supply_now(f"page {page}", None)
    asyncio.get_running_loop().set_task_factory(asyncio.eager_task_factory)
    outcome = await probe.advance(lambda run: run.each("page", render, pages))
    assert outcome == Completed([None] * len(pages))
