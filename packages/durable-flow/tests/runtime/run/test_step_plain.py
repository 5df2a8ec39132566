"""Plain functions as steps, and functions that cannot be bodies."""

import asyncio
import functools
import threading
from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar
from datetime import date, timedelta

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import Completed, Finished, Retry, StepFailed
from durable_core.errors import Misconfigured
from durable_flow.runtime import Run, Worker, result, start, tell, told
from durable_flow.runtime.execution import step_executor
from durable_flow.runtime.run.current import current_run

tenant = ContextVar("tenant", default="")


def thread_name(*_) -> str:
    return threading.current_thread().name


class Service:
    def method(self) -> str:
        return thread_name()

    def __call__(self) -> str:
        return thread_name()


async def run_once(body):
    store = MemoryDurable()
    await start(store, "order/1")
    await Worker(store).settle(body)
    return store, await result(store, "order/1")


@pytest.mark.parametrize(
    "effect",
    [
        thread_name,
        functools.partial(thread_name, 1),
        Service().method,
        Service(),
        functools.lru_cache(0)(thread_name),
    ],
)
async def test_a_plain_function_runs_in_a_thread_of_the_worker(effect):
    """RUN-STEP-PLAIN: in whatever way it is callable."""

    async def body(run: Run) -> list[str]:
        return [await run.step("one", effect)]

    _, ended = await run_once(body)
    assert ended == Finished(["durable_0"])


async def test_a_plain_step_has_the_context_of_an_async_one():
    """RUN-STEP-PLAIN: variables, the stream and the idempotency key; it begins no steps."""

    async def body(run: Run) -> list[bool]:
        def look(number: int) -> bool:
            tell(f"{tenant.get()} {number}")
            return current_run() is None and run.idempotency_key("a") == key

        key = run.idempotency_key("a")
        tenant.set("acme")
        return await run.each("look", look, [1, 2], at_once=1)

    store, ended = await run_once(body)
    assert ended == Finished([True, True])
    assert [entry.value async for entry in told(store, "order/1")] == ["acme 1", "acme 2"]


async def test_an_awaitable_that_a_plain_function_returns_is_awaited(probe):
    """RUN-STEP-PLAIN: it is never taken for the result."""

    async def fetch() -> date:
        return date(2026, 1, 1)

    def later() -> date:
        return fetch()

    class Eager:
        def __call__(self) -> asyncio.Task[date]:
            return asyncio.create_task(fetch())  # which needs the event loop

    async def body(run: Run) -> list[int]:
        first = await run.step("later", later)
        second = await run.step("eager", Eager(), returns=date)
        return [first.year, second.year]

    assert await probe.advance(body) == Completed([2026, 2026])


async def test_a_plain_step_takes_the_options_of_a_step(probe):
    calls = []

    def decline() -> None:
        calls.append(1)
        raise LookupError("declined")

    async def body(run: Run) -> list[str]:
        kinds = []
        retry = Retry(attempts=1)
        for key, options in ("a", {"failures": (LookupError,)}), ("b", {"retry": retry}):
            with pytest.raises(StepFailed) as failed:
                await run.step(key, decline, within=timedelta(minutes=1), **options)
            kinds.append(failed.value.kind)
        return kinds

    for _ in range(2):
        assert await probe.advance(body) == Completed(["LookupError", "LookupError"])
    assert len(calls) == 2


async def test_a_step_from_sync_to_async_has_the_type_of_its_function(probe):
    sync_to_async = pytest.importorskip("asgiref.sync", reason="it comes with Django").sync_to_async

    def today() -> date:
        return date(2026, 1, 1)

    async def body(run: Run) -> int:
        with ThreadPoolExecutor(1) as pool:
            effect = sync_to_async(today, thread_sensitive=False, executor=pool)
            return (await run.step("today", effect)).year

    assert await probe.advance(body) == Completed(2026)


async def test_plain_steps_run_in_the_executor_of_the_application():
    """RUN-STEP-EXECUTOR: also under a worker, which has threads of its own."""

    async def body(run: Run) -> str:
        return await run.step("where", thread_name)

    with ThreadPoolExecutor(1, "own") as pool, step_executor(pool):
        _, ended = await run_once(body)
    assert ended == Finished("own_0")


def annotated(run: "BlockingRun") -> None:  # noqa: F821
    raise AssertionError("called")


async def with_input(run: Run, amount: int) -> None:
    raise AssertionError("called")


@pytest.mark.parametrize("body", [annotated, with_input])
async def test_a_worker_refuses_a_function_that_needs_the_decorator(body):
    """RUN-BODY: at its start, before a workflow fails for it."""
    for bodies in body, [body], {"order": body}:
        with pytest.raises(Misconfigured, match=r"@durable_flow\.workflow"):
            await Worker(MemoryDurable()).settle(bodies)


async def test_a_plain_body_that_uses_a_result_is_told_to_take_the_decorator(probe):
    """RUN-BODY: and not that a coroutine cannot be added."""

    def body(run):
        return run.input(int) + 1

    with pytest.raises(Misconfigured, match=r"plain function.*@durable_flow\.workflow"):
        await probe.advance(body)
