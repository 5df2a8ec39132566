"""What the engine reads from unusual code, stacks and futures."""

import _thread
import asyncio
import sys
import types
from contextvars import Context
from functools import partial
from queue import SimpleQueue
from types import SimpleNamespace

import pytest
from asgiref.sync import async_to_sync

from durable_flow import runtime
from durable_flow.runtime._introspection import exception_table, lazy_imports, sharing, unwinding
from durable_flow.runtime._introspection.callers import owner_of_caller
from durable_flow.runtime._introspection.decorators import starts_event_loop
from durable_flow.runtime._introspection.futures import (
    PASS_OUTWARDS,
    futures_around,
    is_awaited,
    retrieve_error,
)
from durable_flow.runtime._introspection.heap import Heap
from durable_flow.runtime._introspection.owners import Owner, owner_of, register_callers_as_wrappers
from durable_flow.runtime._introspection.receivers import (
    Read,
    Receiver,
    has_reached_awaiter,
    read_by_caller,
)
from durable_flow.runtime._introspection.references import _unknown_count
from durable_flow.runtime._introspection.tasks import coroutines_of


async def nothing():
    pass


def in_inner_function():
    def run():
        return asyncio.run(nothing())

    return run()


def with_many_names():
    """The instruction for `.run` needs a prefix."""
    names = ", ".join(f"one.name{number}" for number in range(300))
    return eval(f"lambda one: ({names}, asyncio.run(one))")


@pytest.mark.parametrize(
    "wrapper",
    [in_inner_function, partial(in_inner_function), async_to_sync(nothing), with_many_names()],
    ids=["inner function", "partial", "asgiref", "many names"],
)
def test_a_wrapper_is_found_to_start_a_loop(wrapper):
    assert starts_event_loop(wrapper)


def test_a_function_that_wraps_itself_starts_no_loop():
    def wrapper():
        pass

    wrapper.__wrapped__ = wrapper
    assert starts_event_loop(wrapper) is False


def test_a_lazy_import_that_fails_stands_for_nothing():
    namespace = {"__name__": "shop"}
    exec("lazy import a_module_that_is_missing as gone", namespace)
    assert type(namespace["gone"]) is types.LazyImportType
    assert lazy_imports.resolved(namespace["gone"]) is None


def test_a_name_that_the_runtime_has_yet_to_load_is_found():
    assert "Again" not in vars(runtime)
    assert lazy_imports.member_of(runtime, "Again") is runtime.Again


def test_the_getattr_of_another_package_is_not_run():
    module = types.ModuleType("shop")
    vars(module).update(__getattr__=pytest.fail, __dir__=lambda: ["Declined"])
    assert lazy_imports.member_of(module, "Declined") is None


def test_a_call_from_c_counts_as_the_applications():
    def ask():
        answers.put((owner_of_caller(), read_by_caller()))

    answers = SimpleQueue()
    _thread.start_new_thread(ask, ())
    assert answers.get(timeout=60) == (Owner.APPLICATION, Read(Receiver.BRANCH))


def test_callers_outside_the_runner_are_no_wrappers():
    register_callers_as_wrappers(nothing)
    assert owner_of(sys._getframe()) is Owner.APPLICATION


def test_an_error_without_a_traceback_counts_as_received():
    assert has_reached_awaiter(KeyError(), first_frame=1)


async def test_a_callback_of_the_engine_awaits_nothing():
    future = asyncio.Future()
    future.add_done_callback(retrieve_error)
    assert not is_awaited(future)
    future.add_done_callback(print)
    assert is_awaited(future)


async def test_a_gather_that_hides_its_future_is_left_out():
    def callback(_):
        pass

    callback.__qualname__ = PASS_OUTWARDS[0]
    future = asyncio.Future()
    future.add_done_callback(callback)
    assert list(futures_around(future)) == []


def test_a_closed_coroutine_awaits_nothing():
    coroutine = nothing()
    coroutine.close()
    task = SimpleNamespace(done=lambda: False, get_coro=lambda: coroutine)
    assert list(coroutines_of(task)) == [coroutine]


def test_an_object_is_shared_unless_it_is_reached_and_its_references_are_counted(monkeypatch):
    own = [asyncio.Event()]
    candidates = {id(own[0])}

    def shared(roots):
        return sharing.shared_among(candidates, [], roots, Context(), thorough=False)

    assert shared([own]) == set()
    assert shared([]) == candidates
    monkeypatch.setattr(sharing, "reference_count", _unknown_count)
    assert shared([own]) == candidates


def test_a_collection_settles_only_what_a_search_has_confirmed():
    heap, confirmed, other = Heap(), asyncio.Event(), asyncio.Event()
    heap.add_verdict(confirmed, is_shared=True)
    both = {id(confirmed), id(other)}
    heap.confirm_after_collection(both, both)
    assert set(filter(heap.is_settled, both)) == {id(confirmed)}


async def test_a_task_that_awaits_no_future_is_an_obstacle_to_the_cache():
    task = asyncio.create_task(nothing(), name="not begun")
    assert unwinding.obstacle_in(task) == "not begun"
    await task


def test_a_value_is_used_later_through_a_list():
    def cancels(tasks):
        yield
        tasks.pop().cancel()

    task = object()
    waiting = cancels([task])
    next(waiting)
    assert id(task) in unwinding.used_later(waiting.gi_frame)
    assert id(object()) not in unwinding.used_later(waiting.gi_frame)


def test_a_function_without_handlers_handles_nothing():
    assert unwinding.classes_handled((lambda: sys._getframe())()) == []


def test_a_cleanup_that_begins_with_an_attribute_of_a_constant_is_code():
    def cleans_up():
        try:
            yield
        finally:
            _ = "".join

    waiting = cleans_up()
    next(waiting)
    assert unwinding.may_run_code(waiting.gi_frame, KeyError())


def test_without_an_exception_table_any_code_may_run(monkeypatch):
    unknown = SimpleNamespace(Bytecode=lambda code: None)
    monkeypatch.setattr(exception_table, "dis", unknown)
    assert unwinding.may_run_code(sys._getframe(), KeyError())


def test_an_except_clause_with_an_unknown_jump_is_code(monkeypatch):
    def catches():
        try:
            yield
        except OSError:
            pass

    waiting = catches()
    next(waiting)
    monkeypatch.setattr(unwinding, "_JUMP_IF_UNMATCHED", "ANOTHER")
    assert unwinding.may_run_code(waiting.gi_frame, KeyError())
