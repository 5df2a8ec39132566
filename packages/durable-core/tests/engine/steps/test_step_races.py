"""Steps that are cancelled, time out or fail at an awkward moment."""

import asyncio
import inspect
import sys
import threading
from contextlib import suppress
from datetime import timedelta
from types import SimpleNamespace

import pytest
from orders import ORDER, Orders

from durable_core import (
    Cancelled,
    Completed,
    Failed,
    Finished,
    StepFailed,
    Worker,
    cancel,
    in_thread,
    keys,
    result,
    signal,
    start,
)
from durable_core._engine.listening.watch import Watch
from durable_core._engine.steps import attempt, each
from durable_core._engine.steps.late import LateSteps
from durable_core._functions.pacing import Pacer
from durable_core.contract import Slot, Wait
from durable_core.errors import Fenced
from durable_core.execution import StepInterceptor, resume, step_context
from durable_flow.limit import Limit
from probe import Effect, Gate, Held

MOMENT = timedelta(milliseconds=1)
MONTH = timedelta(days=30)
GPU = Limit("gpu", at_once=1)
RATE = Limit("api", per_minute=1)


async def let_the_pass_run():
    for _ in range(200):
        await asyncio.sleep(0)


async def advance(probe, body, interceptor=None):
    """Is `Probe.advance` on the whole store."""
    holder = await probe.take()
    options = {"durable": probe.durable, "monotonic": probe.clock.monotonic}
    try:
        return await resume(probe.inner, holder, body, interceptor=interceptor, **options)
    finally:
        await probe.inner.release(holder)


# Threads


async def cancel_in_thread(probe, value, interceptor=None):
    """Cancels a pass during a plain step, which then returns a value."""
    began, go = threading.Event(), threading.Event()

    def charge() -> object:
        began.set()
        go.wait(60)
        return value

    running = asyncio.create_task(advance(probe, lambda run: run.step("a", charge), interceptor))
    await asyncio.to_thread(began.wait, 60)
    running.cancel()
    await let_the_pass_run()
    go.set()
    with pytest.raises(asyncio.CancelledError):
        await running


async def test_a_late_result_is_recorded_under_the_default_interceptor(probe):
    """RUN-STEP-KEPT"""
    await cancel_in_thread(probe, "paid", StepInterceptor())
    assert (await probe.inner.load("w"))["a"] == "paid"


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


async def full_pacer():
    pacer = Pacer()
    for step in range(4):
        await pacer.admit(step)
    return pacer


async def test_the_pacer_does_not_delay_the_steps_of_another_thread_s_loop():
    """RUN-WORK-PACED: a step may run a pass of its own."""
    pacer = await full_pacer()
    assert await asyncio.to_thread(asyncio.run, pacer.admit("inner")) is False


async def test_the_pacer_admits_the_step_behind_a_cancelled_one(monkeypatch):
    """RUN-WORK-PACED"""
    monkeypatch.setattr(Pacer, "_start_probe", lambda _: None)
    pacer = await full_pacer()
    first, second = (asyncio.create_task(pacer.admit(step)) for step in "ab")
    await asyncio.sleep(0)
    first.cancel()
    pacer.leave(0)
    pacer.leave("a")
    assert await second is True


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


async def test_a_timeout_that_began_again_does_not_cancel_the_write(probe, monkeypatch):
    """RUN-STEP-TIMEOUT: the first timer fires before the step has a thread."""
    has_thread = asyncio.Event()

    def is_waiting(_):
        was_waiting = not has_thread.is_set()
        has_thread.set()
        return was_waiting

    async def resize() -> bool:
        return await has_thread.wait()

    monkeypatch.setattr(attempt, "is_waiting_for_thread", is_waiting)
    assert await hold_the_write(probe, resize) == Completed(True)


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


class Canceller(StepInterceptor):
    def on_listen(self, poll):
        self.poll = poll

    async def cancel(self, probe):
        """Cancels the workflow, and returns once the running pass has reacted."""
        await cancel(probe.durable, "w", "enough")
        self.poll()
        await let_the_pass_run()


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


async def test_a_step_that_is_stopped_while_it_asks_for_a_slot_does_not_begin(probe):
    """RUN-STEP-CANCELLABLE"""
    canceller, train = Canceller(), Effect(1)

    class SlowLimit(OwnLimit):
        async def run(self, call, attempt):
            await canceller.cancel(probe)
            return await attempt()

    async def job(run):
        await run.step("train", train, returns=int, limit=SlowLimit(), cancellable=True)

    await start(probe.durable, "w")
    await advance(probe, job, canceller)
    with pytest.raises(Cancelled):
        await advance(probe, job, canceller)
    assert train.runs == 0


async def test_a_cancellable_step_inside_a_step_function_is_not_stopped(probe):
    """RUN-STEP-CANCELLABLE: the outer function runs to its end."""
    canceller = Canceller()

    async def label() -> str:
        await canceller.cancel(probe)
        return "labelled"

    async def job(run):
        async def pack() -> str:
            return await run.step("label", label, cancellable=True)

        return await run.step("pack", pack)

    await start(probe.durable, "w")
    await advance(probe, job, canceller)
    assert (await probe.inner.load("w"))["pack"] == "labelled"


async def test_a_step_that_an_interceptor_refuses_gets_the_cancellation(probe):
    """The pass learns of the cancellation only inside that call."""
    waits = []

    class OnlyCharge(StepInterceptor):
        def may_run(self, key):
            return key == "charge"

    async def charge() -> None:
        await cancel(probe.durable, "w", "enough")
        probe.tick(10)  # so the next call looks for that
        raise ConnectionError

    async def order(run):
        with suppress(ConnectionError):
            await run.step("charge", charge)
        try:
            await run.step("ship", Effect(1), returns=int)
        finally:
            waits.extend(run._pass.calls.state.suspended)

    await start(probe.durable, "w")
    await advance(probe, order, OnlyCharge())
    assert waits == [Wait("time", "ship", None)]  # at the gate, and not for an answer
    assert "cancelled:" in await probe.keys()


async def test_a_trial_runs_no_transaction_of_a_cleanup():
    """RUN-ADDED-SKIP: nothing was rented, so nothing is given back."""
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
    assert await shop.work(new) == Failed("enough", cancelled=True)
    assert shop.done == ["charge"]


async def test_a_pass_that_has_lost_its_claim_cancels_no_dropped_child(probe):
    """RUN-CHILD-CANCELLABLE: the next pass may still need the child."""

    async def order(run):
        child = run.child("ship", "ship/1", returns=str, cancellable=True)
        shipping = asyncio.create_task(child)
        await let_the_pass_run()
        try:
            await run.step("charge", Effect(ConnectionError()), returns=int)
        finally:
            shipping.cancel()
            await asyncio.wait([shipping])
            run._pass.calls.lose(Fenced("w", 1))

    last_attempt = StepInterceptor()
    last_attempt.will_retry = lambda _: False
    with pytest.raises(Fenced):
        await advance(probe, order, last_attempt)
    records = await probe.inner.load("ship/1")
    assert records
    assert "cancel:" not in records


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


async def test_a_long_each_does_not_keep_an_exit_as_a_result(tune):
    tune(tasks_of_each=2)
    window = each.Window(Effect(GeneratorExit(), 1), "abc", range(3), at_once=1)
    with pytest.raises(BaseExceptionGroup) as raised:
        await window.run()
    assert raised.group_contains(GeneratorExit)


async def test_a_transaction_that_fails_after_the_return_is_logged(monkeypatch, caplog):
    """RUN-STEP-LATE"""
    shop, transact, tasks = Orders(), Held(ConnectionError()), []
    monkeypatch.setattr(shop.store.checkpointer, "transact", transact)

    async def order(run):
        tasks.append(asyncio.create_task(run.transact("pay", dict.clear, object)))
        await transact.began.wait()
        transact.go.set()

    await shop.run(order, attempts=1)
    assert "failed after the workflow function had returned" in caplog.text


def test_only_the_late_steps_among_several_failures_are_logged(caplog):
    """RUN-STEP-LATE"""
    late = LateSteps(SimpleNamespace(workflow="w", line_of_call=lambda: "shop.py:1"))
    late.note_failure("mail")
    failures = [StepFailed("w", key, "OSError", "away") for key in ("charge", "mail")]
    late.warn_of_failure(ExceptionGroup("both", failures))
    (message,) = caplog.messages
    assert "step 'mail' in shop.py:1" in message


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


async def test_a_step_that_asks_during_a_withdrawal_stays_in_the_wait_list(probe, monkeypatch):
    """RUN-STEP-WITHDRAW: its request does not overtake the withdrawal of an earlier step."""
    store, cpu, on_its_way, limits = probe.durable, Held(1), Gate(), []
    withdraw = store.withdraw

    async def withdraw_slowly(*arguments):
        await on_its_way.passed()
        await withdraw(*arguments)

    async def job(run):
        trying = asyncio.create_task(run.step("try", render, limit=GPU))
        await run.awaiting("give up", bool)
        trying.cancel()
        await asyncio.wait([trying])
        limits.append(run._pass.steps.limits)
        await run.step("cpu", cpu, returns=int)
        await run.step("again", render, limit=GPU)

    other = await store.checkpointer.claim("other", MONTH, MONTH)
    assert await store.acquire(other, [Slot("gpu, at once", "render", 1)], MONTH) is None
    await start(store, "job/1")
    await Worker(store).settle(job)
    await signal(store, "job/1", "give up", True)

    monkeypatch.setattr(store, "withdraw", withdraw_slowly)
    holder = await store.checkpointer.claim("job/1", MONTH, MONTH)
    async with asyncio.TaskGroup() as group:
        group.create_task(resume(store.checkpointer, holder, job, durable=store))
        await cpu.began.wait()
        group.create_task(limits[0].withdraw())  # as a worker does within a second
        await on_its_way.reached.wait()
        cpu.go.set()
        await let_the_pass_run()
        on_its_way.open()
    assert [name for limit in await store.limits() for name, _ in limit.waiters] == ["job/1"]


@pytest.mark.skipif(sys.version_info < (3, 12), reason="tasks start eagerly from 3.12 on")
async def test_eager_tasks_replay_a_long_each_without_recursion(probe):
    """RUN-EACH-LAZY: a recorded step ends without waiting, and then begins the next one."""
    pages = range(1000)
    for page in pages:
        await probe.supply_now(f"page {page}", None)
    asyncio.get_running_loop().set_task_factory(asyncio.eager_task_factory)
    outcome = await probe.advance(lambda run: run.each("page", render, pages))
    assert outcome == Completed([None] * len(pages))


async def test_a_subclass_with_its_own_load_is_not_searched_for_cancellations():
    """RUN-STEP-CANCELLABLE: the inherited search may look where the subclass stores nothing."""
    polled = asyncio.Event()

    class Searchable:
        async def having(self, key, workflows):
            return []

    class Tenant(Searchable):
        async def load(self, workflow):
            return {}

    class RunningPass:
        is_listening = is_cancellable = True
        is_waiting = must_poll = False

        def signs(self):
            return [("w", "cancel:")]

        def poll_soon(self):
            polled.set()

    watch = Watch(Tenant())
    watch.add(RunningPass(), 0)
    await let_the_pass_run()
    await asyncio.wait(watch.close())
    assert polled.is_set()
