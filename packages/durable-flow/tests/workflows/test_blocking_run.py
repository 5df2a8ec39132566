"""Workflows that are plain functions."""

import asyncio
import contextvars
import threading
from contextvars import ContextVar
from datetime import timedelta

import pytest

from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import Messages, crash_everywhere, one_pass, replay
from durable_core import Cancelled, Failed, Fenced, Finished, StepFailed
from durable_core.errors import DuplicateStep, Misconfigured, NotParsed
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.graph import Node, compute
from durable_flow.runtime import Again, Run, Worker, result, start
from durable_flow.testing._passes import Completed, Waiting
from durable_flow.workflows import _workflow_thread

DAY = timedelta(days=1)
tenant = ContextVar("tenant", default="none")


def double(number: int) -> int:
    return number * 2


def body_threads():
    return [one for one in threading.enumerate() if one.name.startswith("durable workflow")]


async def threads_end():
    for thread in body_threads():
        await asyncio.to_thread(thread.join)


@pytest.fixture
def impatient(monkeypatch):
    monkeypatch.setattr(_workflow_thread, "_UNWINDING", 0.01)


@workflow
def everything(run: BlockingRun, number: int) -> list[int]:
    found = [run.step("step", double, number), *run.each("each", double, iter([1, 2]))]
    found.append(run.transact("transact", lambda _data: 7, int))
    run.tell("tell", "hello")
    run.now("now")
    run.sleep("sleep", DAY)
    found.append(run.awaiting("answer", int, timeout=DAY, default=0))
    found += [entry.value for entry in run.receive("receive", int, after=None)]
    found.append(run.child("child", "other/1", returns=int))
    if run.patched("graph"):
        found.append(run.call(compute, Node("node", double, 5)))
    return found


@workflow
async def everything_async(run: Run, number: int) -> list[int]:
    found = [await run.step("step", double, number), *await run.each("each", double, [1, 2])]
    found.append(await run.transact("transact", lambda _data: 7, int))
    await run.tell("tell", "hello")
    await run.now("now")
    await run.sleep("sleep", DAY)
    found.append(await run.awaiting("answer", int, timeout=DAY, default=0))
    found += [entry.value for entry in await run.receive("receive", int, after=None)]
    found.append(await run.child("child", "other/1", returns=int))
    if await run.patched("graph"):
        found.append(await compute(run, Node("node", double, 5)))
    return found


@pytest.mark.slow
async def test_a_plain_workflow_survives_every_crash_with_the_records_of_an_async_one():
    """RUN-BLOCKING: for every call of the run."""
    answers = {"answer": 8, "receive": Messages(9), "child": 11}
    plain = await crash_everywhere(everything, answers, value=3)
    asynchronous = await crash_everywhere(everything_async, answers, value=3)
    assert plain.value == asynchronous.value == [6, 2, 4, 7, 8, 9, 11, 10]
    assert sorted(plain.keys) == sorted(asynchronous.keys)


async def test_crash_everywhere_finds_an_effect_outside_a_step():
    sent = []

    @workflow
    def careless(run: BlockingRun) -> None:
        sent.append("mail")
        run.step("step", double, 1)

    with pytest.raises(AssertionError, match="sent"):
        await crash_everywhere(careless)


async def test_the_replay_check_finds_a_renamed_step():
    def version(name):
        @workflow
        def order(run: BlockingRun) -> None:
            run.step(name, double, 1)
            run.awaiting("paid", bool)

        return order

    store = MemoryDurable()
    await one_pass(store, "order/1", version("charge"))
    assert await replay(store, "order/1", version("charge"))
    assert (await replay(store, "order/1", version("debit"))).new == ("debit",)


async def test_steps_see_the_context_variables_of_the_body(probe):
    """RUN-BLOCKING: as they are at each call."""

    def read() -> str:
        return tenant.get()

    @workflow
    def body(run: BlockingRun) -> list[str]:
        token = tenant.set("acme")
        inside = run.step("inside", read)
        tenant.reset(token)
        return [inside, run.step("outside", read)]

    assert await probe.advance(body) == Completed(["acme", "none"])


@pytest.mark.parametrize("count", [3, pytest.param(300, marks=pytest.mark.slow)])
async def test_waiting_workflows_hold_no_threads(count):
    """RUN-BLOCKING: and a body does not take the only thread of the steps."""

    arrived = set[int]()  # `counts` reads every workflow of the memory store, in the worker's loop

    @workflow
    def order(run: BlockingRun, number: int) -> int:
        doubled = run.step("double", double, number)
        arrived.add(number)
        return doubled + run.awaiting("tip", int)

    store = MemoryDurable()
    await order.start_many(store, {number: number for number in range(count)})
    worker = Worker(store, limit=1 if count < 10 else 50)
    async with worker.running(order):
        while len(arrived) < count or (await store.counts())["waiting"] < count:  # noqa: ASYNC110
            await asyncio.sleep(count / 10_000)
        await threads_end()
        assert not body_threads()
        await order.answer(store, 2, "tip", 1)
        assert await order.result(store, 2, wait=DAY) == Finished(5)


async def test_a_bare_except_does_not_swallow_a_suspension():
    """RUN-BLOCKING-ENDS: the workflow waits, and no later step runs."""
    ran = []

    @workflow
    def order(run: BlockingRun) -> str:
        for call in (
            lambda: run.awaiting("paid", bool),
            lambda: run.step("ship", ran.append, 1, returns=object),
        ):
            try:
                call()
            except:  # noqa: E722
                pass
        return "shipped"

    store = MemoryDurable()
    await order.start(store, 1)
    await Worker(store).settle(order)
    assert ((await order.status(store, 1)).state, ran) == ("waiting", [])
    await order.answer(store, 1, "paid", True)
    await Worker(store).settle(order)
    assert (await order.result(store, 1), ran) == (Finished("shipped"), [1])


@pytest.mark.usefixtures("impatient")
async def test_a_body_that_retries_a_suspension_for_ever_is_left_behind():
    """RUN-BLOCKING-ENDS: the workflow waits all the same."""
    stop = threading.Event()

    @workflow
    def order(run: BlockingRun) -> None:
        while not stop.is_set():
            try:
                run.awaiting("paid", bool)
            except BaseException:
                pass

    store = MemoryDurable()
    await order.start(store, 1)
    await Worker(store).settle(order)
    stop.set()
    assert (await order.status(store, 1)).state == "waiting"
    await threads_end()


@pytest.mark.usefixtures("impatient")
async def test_a_worker_leaves_a_stuck_body_behind_and_names_its_line(caplog):
    """RUN-BLOCKING-ENDS: the thread begins nothing when it goes on."""
    stuck, release, ran = threading.Event(), threading.Event(), []

    @workflow
    def order(run: BlockingRun) -> None:
        stuck.set()
        release.wait()
        run.step("ship", ran.append, 1, returns=object)

    store = MemoryDurable()
    await order.start(store, 1)
    async with Worker(store, grace=timedelta(0)).running(order):
        await asyncio.to_thread(stuck.wait)
    assert "its thread is left behind" in caplog.text
    assert f"order ({__file__}:" in caplog.text
    release.set()
    await threads_end()
    assert not ran
    await Worker(store).settle(order)
    assert (await order.result(store, 1), ran) == (Finished(None), [1])


async def test_a_pause_of_the_process_leaves_no_thread_behind(caplog, monkeypatch):
    """RUN-BLOCKING-ENDS: the time to unwind is time in which the process runs."""
    monkeypatch.setattr(_workflow_thread, "_UNWINDING", 600)
    loop = asyncio.get_running_loop()
    real_time, resumed, ended = loop.time, threading.Event(), []

    async def pause():
        monkeypatch.setattr(loop, "time", lambda: real_time() + 601)
        for _ in range(10):  # the overdue timers fire
            await asyncio.sleep(0)
        resumed.set()

    @workflow
    def order(run: BlockingRun) -> None:
        try:
            run.awaiting("approval", bool)
        finally:
            context.run(asyncio.run_coroutine_threadsafe, pause(), loop)
            resumed.wait()
            ended.append(True)

    context = contextvars.copy_context()
    store = MemoryDurable()
    await order.start(store, 1)
    await Worker(store).settle(order)
    assert ended
    assert "left behind" not in caplog.text


async def test_a_drain_keeps_the_running_step_and_begins_no_cleanup():
    """RUN-BLOCKING-ENDS: the next worker goes on after that step."""
    began, release, ran = threading.Event(), threading.Event(), []

    def slow() -> None:
        ran.append("slow")
        began.set()
        release.wait()

    @workflow
    def order(run: BlockingRun) -> None:
        try:
            run.step("slow", slow)
        finally:
            run.step("cleanup", ran.append, "cleanup", returns=object)

    store = MemoryDurable()
    await order.start(store, 1)
    working = asyncio.create_task(Worker(store).run(order))
    await asyncio.to_thread(began.wait)
    working.cancel()
    for _ in range(10):  # turns in which the cancellation reaches the step
        await asyncio.sleep(0)
    release.set()
    await asyncio.wait([working])
    assert ran == ["slow"]
    await Worker(store).settle(order)
    assert ran == ["slow", "cleanup"]


async def test_a_body_that_has_lost_its_claim_begins_nothing(probe):
    """RUN-BLOCKING-ENDS: whatever it catches."""
    ran = []

    async def lose() -> None:
        await probe.lose()

    @workflow
    def order(run: BlockingRun) -> None:
        try:
            run.step("lose", lose)
        except BaseException:
            run.step("ship", ran.append, 1, returns=object)

    with pytest.raises(Fenced):
        await probe.advance(order)
    assert not ran


async def test_a_cancelled_workflow_cleans_up_once():
    undone = []

    @workflow
    def order(run: BlockingRun) -> None:
        for number in range(3):
            run.step(f"step {number}", double, number)
        try:
            run.sleep("long", DAY)
        except Cancelled as cancelled:
            run.step("undo", undone.append, cancelled.reason, returns=object)
            raise

    store = MemoryDurable()
    await order.start(store, 1)
    await Worker(store).settle(order)
    await order.cancel(store, 1, "withdrawn")
    await Worker(store).settle(order)
    assert (await order.result(store, 1)).cancelled
    assert undone == ["withdrawn"]


async def test_a_workflow_begins_again_and_runs_children():
    @workflow
    def twice(run: BlockingRun, number: int) -> int:
        return number * 2

    @workflow
    def count(run: BlockingRun, number: int) -> Again[int] | list[int]:
        if number < 2:
            return Again(number + 1)
        return [run.child("one", twice, "a", number), *run.children("many", twice, range(2))]

    store = MemoryDurable()
    await count.start(store, 1, 0)
    await Worker(store).settle([count, twice])
    assert await count.result(store, 1) == Finished([4, 0, 2])


async def test_a_step_cannot_call_the_run(probe):
    @workflow
    def order(run: BlockingRun) -> None:
        def nested() -> int:
            return run.step("inner", double, 1)

        run.step("outer", nested)

    with pytest.raises(Misconfigured, match="only the workflow function can call it"):
        await probe.advance(order)


async def test_a_wrong_call_fails_the_workflow_at_once():
    @workflow
    def order(run: BlockingRun) -> None:
        run.sleep(DAY)

    store = MemoryDurable()
    await start(store, "order/1")
    await Worker(store).settle(order)
    assert isinstance(await result(store, "order/1"), Failed)


def replaying(after):
    @workflow
    def order(run: BlockingRun) -> object:
        numbers = [run.step(f"step {number}", double, number) for number in range(300)]
        return after(run, numbers)

    return order


@pytest.fixture
async def recorded(probe):
    for number in range(300):
        await probe.supply_now(f"step {number}", number * 2)
    return probe


async def test_a_replay_switches_threads_once_for_many_steps(recorded, monkeypatch):
    """RUN-READ-AHEAD: and the run knows of each."""
    switches = []
    call = _workflow_thread.WorkflowThread.call
    monkeypatch.setattr(
        _workflow_thread.WorkflowThread, "call", lambda *args: switches.append(1) or call(*args)
    )
    body = replaying(lambda run, numbers: [sum(numbers), list(run.unasked)])
    assert await recorded.advance(body) == Completed([299 * 300, []])
    assert len(switches) == 3  # one for each batch, and `unasked`
    waits = replaying(lambda run, _: run.awaiting("paid", bool))
    assert await recorded.advance(waits) == Waiting(("paid",), ())


async def test_a_replay_refuses_what_an_async_one_refuses(recorded):
    """RUN-READ-AHEAD: a name that is used twice, a record of another type, a recorded failure."""
    with pytest.raises(DuplicateStep):
        await recorded.advance(replaying(lambda run, _: run.step("step 299", double, 1)))
    await recorded.supply_now("last", "text")
    body = replaying(lambda run, _: run.step("last", double, 1))
    with pytest.raises(NotParsed):
        await recorded.advance(body)

    def decline() -> int:
        raise LookupError

    body = replaying(lambda run, _: run.step("failed", decline, failures=(LookupError,)))
    with pytest.raises(StepFailed):
        await recorded.advance(body)
    await recorded.supply_now("failed", 1)
    with pytest.raises(StepFailed):
        await recorded.advance(body)
