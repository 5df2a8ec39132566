"""The parts that run a step, at moments that a workflow cannot choose."""

import asyncio
import threading
from datetime import timedelta
from types import SimpleNamespace

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import Completed, Finished, Retry, StepFailed
from durable_core.backend.threads import call_in_background
from durable_core.contract import Slot
from durable_flow.limit import Limit
from durable_flow.runtime import Worker, result, signal, start, start_many
from durable_flow.runtime._engine.listening.watch import Watch
from durable_flow.runtime._engine.steps import attempt, each
from durable_flow.runtime._engine.steps.attempt import StepAttempt
from durable_flow.runtime._engine.steps.late import LateSteps
from durable_flow.runtime.execution import resume
from probe import Effect, Gate, Held

MOMENT = timedelta(milliseconds=1)
MONTH = timedelta(days=30)
GPU = Limit("gpu", at_once=1)


async def let_the_pass_run():
    for _ in range(200):
        await asyncio.sleep(0)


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


async def test_a_long_each_does_not_keep_an_exit_as_a_result(tune):
    tune(tasks_of_each=2)
    window = each.Window(Effect(GeneratorExit(), 1), "abc", range(3), at_once=1)
    with pytest.raises(BaseExceptionGroup) as raised:
        await window.run()
    assert raised.group_contains(GeneratorExit)


def test_only_the_late_steps_among_several_failures_are_logged(caplog):
    """RUN-STEP-LATE-FAILURE"""
    cleanups = SimpleNamespace(line_to_report=lambda: "shop.py:1")
    late = LateSteps(SimpleNamespace(workflow="w", cleanups=cleanups))
    late.add_failure("mail")
    failures = [StepFailed("w", key, "OSError", "away") for key in ("charge", "mail")]
    late.warn_of_failure(ExceptionGroup("both", failures))
    (message,) = caplog.messages
    assert "step 'mail' in shop.py:1" in message


async def render(*_) -> None:
    pass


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


SOON = timedelta(seconds=60)


async def test_a_step_does_not_time_out_while_its_thread_is_being_started(monkeypatch) -> None:
    """RUN-WORK-PACED"""
    expired, expire = threading.Event(), StepAttempt._expire

    def expire_once(attempt):
        if not expired.is_set():
            expire(attempt)
            expired.set()

    async def job(run):
        call_in_background(lambda: expired.wait(60), print)  # no thread starts before that returns
        return await run.step("run", int, "1", returns=int, timeout=timedelta(milliseconds=1))

    monkeypatch.setattr(StepAttempt, "_expire", expire_once)
    store = MemoryDurable()
    await start_many(store, {"job/1": None})
    async with Worker(store, retry=Retry(attempts=1)).running({"job": job}):
        assert await result(store, "job/1", wait=SOON) == Finished(1)
