"""Each detail of CPython and asyncio that the engine reads, and what it does without that
detail.
"""

import asyncio
import contextvars
import re
import sys
from contextlib import asynccontextmanager
from datetime import timedelta
from pathlib import Path
from types import FunctionType, SimpleNamespace

import pytest

import durable_flow.runtime
from durable_core import Blocked, Completed
from durable_flow.runtime._introspection.callers import (
    Setters,
    is_called_for_awaiter,
    owner_of_caller,
    setters_of_timer,
)
from durable_flow.runtime._introspection.futures import has_unretrieved_error
from durable_flow.runtime._introspection.heap import Heap
from durable_flow.runtime._introspection.owners import RUNTIME, Owner
from durable_flow.runtime._introspection.references import (
    _unknown_count,
    containers_in,
    is_part_of_context,
    reference_count,
)
from durable_flow.runtime._introspection.required import require_internals
from durable_flow.runtime._introspection.tasks import (
    Primitive,
    awaited_by,
    awaited_futures,
    blocked_at,
    coroutines_of,
    entered_by,
    is_in_task_group,
    line_of,
)
from durable_flow.runtime._introspection.uncancellable import until_done
from probe import Effect

INTERNALS = "|".join(
    [
        r"\bgc\.|getrefcount",  # the heap
        r"_getframe|currentframe|walk_tb|walk_stack|\.(f|tb|cr|gi|ag)_[a-z]+",  # frames
        r"\bdis\.|co_code|co_exceptiontable",  # bytecode
        r"_fut_waiter|_log_traceback|_asyncio_future",  # the private parts of asyncio
        r"get_coro\b",  # the coroutine of a task
    ]
)


@asynccontextmanager
async def waiting(coroutine):
    """Gives the task of a coroutine, once that waits."""
    task = asyncio.create_task(coroutine)
    for _ in range(3):
        await asyncio.sleep(0)
    try:
        yield task
    finally:
        task.cancel()
        await asyncio.wait([task])


def test_no_other_module_of_the_runtime_reads_internals():
    folder = Path(durable_flow.runtime.__file__).parent
    found = [path for path in folder.rglob("*.py") if re.search(INTERNALS, path.read_text())]
    # The last two look at a whole process before it forks, and never at a workflow.
    allowed = ["_introspection", "worker/_preload", "worker/_processes/collector.py"]
    elsewhere = [
        path for path in found if not any(path.is_relative_to(folder / one) for one in allowed)
    ]
    assert elsewhere == [folder / "execution/frames.py"]  # which is public


def test_references_are_counted_and_found():
    held = [[]]
    count = reference_count(held[0])
    assert count == 2
    assert [id(one) for one in containers_in(held)] == [id(held[0])]
    assert any(holder is held for holder in Heap().search([held[0]]))


def test_a_module_leads_only_to_its_namespace():
    """The state of a module in C may hold objects that are already freed."""
    module = sys.modules["_asyncio"]
    assert [id(one) for one in containers_in(module)] == [id(vars(module))]


def test_a_context_holds_its_values_in_nodes_that_are_recognized():
    variable, context = contextvars.ContextVar("variable"), contextvars.Context()
    context.run(variable.set, [])
    holders = Heap().search([context[variable]])
    assert any(map(is_part_of_context, holders))


async def test_a_task_shows_its_future_and_its_line():
    future = asyncio.Future()

    async def wait():
        await future

    task = asyncio.create_task(wait())
    await asyncio.sleep(0)
    assert awaited_by(task) is future
    assert "test_introspection.py" in line_of(task)
    future.set_result(None)
    await task


async def test_a_future_shows_whether_its_error_was_retrieved():
    future = asyncio.Future()
    future.set_exception(LookupError())
    assert has_unretrieved_error(future)
    future.exception()
    assert not has_unretrieved_error(future)


@pytest.mark.parametrize(
    "through",
    [
        lambda future: asyncio.wait([future]),
        lambda future: asyncio.wait_for(future, 3600),
        lambda future: asyncio.shield(asyncio.gather(future)),
    ],
)
async def test_it_looks_through_the_ways_to_await_a_future(through):
    future = asyncio.Future()

    async def wait():
        await through(future)

    async with waiting(wait()) as task:
        assert awaited_futures(task) == [future]


async def test_it_looks_through_a_task_group():
    tasks = []

    async def group():
        async with asyncio.TaskGroup() as group:
            tasks.append(group.create_task(asyncio.sleep(3600)))

    async with waiting(group()) as task:
        assert is_in_task_group(task)
        assert awaited_futures(task) == tasks


async def test_it_finds_the_primitive_that_a_task_waits_at_and_those_that_it_holds():
    lock, queue = asyncio.Lock(), asyncio.Queue()

    @asynccontextmanager
    async def locked():
        async with lock:
            yield

    async def items():
        yield await queue.get()

    async def consume():
        async with locked():
            async for _ in items():
                pass

    async with waiting(consume()) as task:
        assert blocked_at(task) == Primitive("Queue", id(queue))
        assert id(lock) in entered_by(task)


async def test_it_finds_the_functions_that_set_a_timer(monkeypatch):
    loop, found = asyncio.get_running_loop(), []

    def call_later(delay, callback, *args):
        return loop.call_soon(callback, *args)

    def noting(*arguments):
        found.append(setters_of_timer())
        return call_later(*arguments)

    async def poll():
        await asyncio.sleep(3600)
        await asyncio.wait([asyncio.Future()], timeout=3600)

    with monkeypatch.context() as patch:
        engine = {
            "__name__": "durable_flow.runtime._engine.lane.host",
            "setters_of_timer": setters_of_timer,
        }
        wrapper = FunctionType(noting.__code__, engine, closure=noting.__closure__)
        patch.setattr(loop, "call_later", wrapper)
        await poll()
    assert [(one.inner, one.outer) for one in found] == [("sleep", "poll"), ("_wait", "poll")]


async def test_it_knows_when_asyncio_is_the_caller():
    def ask():
        answers.append(owner_of_caller() is Owner.ASYNCIO)

    answers = []
    ask()
    asyncio.get_running_loop().call_soon(ask)
    await asyncio.sleep(0)
    assert answers == [False, True]


async def test_it_knows_who_reads_for_an_awaiter():
    class Noting(asyncio.Future):
        def exception(self):
            answers.append(is_called_for_awaiter())
            return super().exception()

    answers, future = [], Noting()
    asyncio.get_running_loop().call_soon(future.set_exception, KeyError())
    await asyncio.wait([future, asyncio.Future()], return_when=asyncio.FIRST_EXCEPTION)
    future.exception()
    assert answers == [True, False]


async def test_until_done_outlasts_a_cancellation_and_raises_it_afterwards():
    future, noticed = asyncio.Future(), asyncio.Event()

    async def wait():
        await until_done(future, noticed.set)

    async with waiting(wait()) as task:
        task.cancel()
        await noticed.wait()
        assert not task.done()
        future.set_result(None)
        await asyncio.wait([task])
        assert task.cancelled()


async def test_a_running_coroutine_awaits_nothing():
    found = set()

    async def look():
        found.add(tuple(coroutines_of(asyncio.current_task())))

    class Call:
        def __await__(self):
            return look().__await__()

    async def busy():
        for _ in range(1_000):
            await Call()

    coroutine = busy()
    await asyncio.create_task(coroutine)
    assert found == {(coroutine,)}


def test_a_newer_python_is_refused_only_if_it_lacks_a_detail(monkeypatch, caplog):
    require_internals((3, 15))
    require_internals((3, 99))
    [logged] = caplog.messages
    assert "tested up to Python 3.15" in logged
    monkeypatch.delattr(asyncio.tasks, "_wait")
    with pytest.raises(ImportError, match=r"asyncio\.tasks\._wait, which Python 3\.99 lacks"):
        require_internals((3, 99))


def test_objects_without_the_details_get_the_safe_answers(monkeypatch):
    plain = SimpleNamespace(done=lambda: False, get_coro=lambda: None, get_name=lambda: "task")
    assert awaited_by(plain) is None
    assert blocked_at(plain) is None
    assert has_unretrieved_error(plain) is False
    assert line_of(plain) == "task"
    with monkeypatch.context() as patch:
        patch.delattr(sys, "_getframe")
        answers = owner_of_caller(), setters_of_timer()
    assert answers == (Owner.APPLICATION, Setters("", "", ""))


@pytest.mark.parametrize(
    ("real", "fallback"),
    [
        (reference_count, _unknown_count),
        (awaited_by, lambda task: None),
        (coroutines_of, lambda task: iter(())),
    ],
)
async def test_a_race_keeps_its_winner_without_a_detail(probe, monkeypatch, real, fallback):
    """The pass may wait for longer, which the short lease limits here."""
    for module in [one for key, one in sys.modules.items() if key.startswith(RUNTIME)]:
        for name in [name for name, value in vars(module).items() if value is real]:
            monkeypatch.setattr(module, name, fallback)

    async def body(run):
        paid = asyncio.create_task(run.awaiting("paid", bool))
        quote = asyncio.create_task(run.step("quote", Effect(5), returns=int))
        done, _ = await asyncio.wait([paid, quote], return_when=asyncio.FIRST_COMPLETED)
        await paid
        return quote in done and paid not in done

    lease = timedelta(seconds=0.05)
    assert await probe.advance(body, alive=lease) == Blocked(("paid",), ())
    await probe.supply_now("paid", True)
    assert await probe.advance(body, alive=lease) == Completed(True)
