"""`step_context`, and Flask's application context."""

import asyncio
import threading
from contextlib import contextmanager, nullcontext, suppress
from contextvars import ContextVar
from datetime import timedelta
from functools import partial

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import Finished, Retry, StepFailed
from durable_core.errors import Misconfigured
from durable_flow.runtime import Worker, in_thread, result, send, start
from durable_flow.runtime.execution import step_context

unit = ContextVar("unit", default=None)


async def outcome_of(body):
    store = MemoryDurable()
    await start(store, "job/1")
    async with Worker(store).running(body):
        return await result(store, "job/1", wait=timedelta(seconds=60))


class Units:
    """Numbers the contexts, and notes how and where each was left."""

    def __init__(self):
        self.entered = 0
        self.left = []

    @contextmanager
    def __call__(self):
        self.entered += 1
        token = unit.set((self.entered, threading.get_ident()))
        try:
            yield
        except Exception as error:
            self.left.append(str(error))
            raise
        else:
            self.left.append(None)
        finally:
            unit.reset(token)


def plain() -> int:
    number, thread = unit.get()
    assert thread == threading.get_ident()
    return number


async def awaited() -> int:
    return plain()


async def with_a_thread() -> int:
    assert await in_thread(unit.get)() == unit.get()
    return plain()


@pytest.mark.parametrize("function", [plain, awaited, with_a_thread, in_thread(plain)])
async def test_each_step_has_its_own_context_where_it_runs(function):
    """RUN-STEP-CONTEXT: and the workflow has none."""

    async def body(run):
        return [await run.step("one", function), await run.step("two", function), unit.get()]

    with step_context(units := Units()):
        assert await outcome_of(body) == Finished([1, 2, None])
    assert units.left == [None, None]


async def test_the_coroutine_of_a_plain_function_has_a_context():
    def decorated():
        return awaited()

    async def body(run):
        return await run.step("one", decorated, returns=int)

    with step_context(Units()):
        assert await outcome_of(body) == Finished(2)


@pytest.mark.parametrize("is_async", [False, True])
async def test_a_context_sees_the_error_of_its_attempt_and_cannot_suppress_it(is_async):
    """RUN-STEP-CONTEXT"""

    def fail() -> None:
        raise OSError(f"attempt {plain()}")

    async def fail_later() -> None:
        fail()

    async def body(run):
        retry = Retry(attempts=2, first=timedelta(milliseconds=1))
        with pytest.raises(StepFailed):
            await run.step("one", fail_later if is_async else fail, retry=retry)

    with step_context(partial(suppress, OSError)), step_context(units := Units()):
        assert await outcome_of(body) == Finished(None)
    assert units.left == ["attempt 1", "attempt 2"]


async def test_a_thread_outside_any_step_has_no_context():
    with step_context(Units()):
        assert await in_thread(unit.get)() is None


@pytest.mark.parametrize("wrong", [nullcontext(), Units()(), "app", lambda environ: None])
def test_what_makes_no_context_is_refused(wrong):
    with pytest.raises(Misconfigured, match="without parentheses"), step_context(wrong):
        pass


@pytest.mark.parametrize("how", ["inherited", "given", "both"])
async def test_parallel_steps_never_share_a_flask_context(how):
    """RUN-STEP-FLASK: each is torn down once, in its own thread."""
    import flask

    app = flask.Flask("shop")
    together = threading.Barrier(2, timeout=60)
    torn_down = []

    @app.teardown_appcontext
    def note(_error):
        if "thread" in flask.g:
            assert flask.g.thread == threading.get_ident()
        torn_down.append(flask.g.get("item"))

    def save(item: int) -> int:
        flask.g.item, flask.g.thread = item, threading.get_ident()
        together.wait()
        return flask.g.item

    async def save_later(item: int) -> int:
        flask.g.item = item
        await asyncio.to_thread(together.wait)
        return flask.g.item

    async def body(run):
        return [*await run.each("a", save, [1, 2]), *await run.each("b", save_later, [3, 4])]

    with nullcontext() if how == "given" else app.app_context():
        with nullcontext() if how == "inherited" else step_context(app.app_context):
            assert await outcome_of(body) == Finished([1, 2, 3, 4])
        assert sorted(torn_down) == [1, 2, 3, 4]


async def test_no_context_surrounds_a_step_of_the_library():
    """RUN-STEP-INTERNAL"""

    async def desk(run):
        (request,) = await run.receive("request", str, after=None)
        await run.tell("state", "open")
        await run.tag("opened", {"state": "open"})
        await run.reply(request, "hello")
        return [await run.step("plain", plain), await run.step("awaited", awaited)]

    store = MemoryDurable()
    await send(store, "desk/1", "hello", start=None)
    with step_context(Units()):
        await Worker(store).settle(desk)
    assert await result(store, "desk/1") == Finished([1, 2])
