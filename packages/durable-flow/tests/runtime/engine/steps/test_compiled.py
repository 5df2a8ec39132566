"""Stand-ins for compiled code. The tests of `durable-flow` have code that Cython has compiled."""

import operator
from contextvars import Context
from functools import partial

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import Finished
from durable_core.errors import Misconfigured
from durable_flow.runtime import Run, Worker, result, start


class Decorated:
    """A decorator that is a class, and forwards all attributes."""

    def __init__(self, function):
        self._function = function

    def __getattr__(self, name):
        return getattr(self._function, name)

    def __call__(self, run):
        return self._function(run)


class CompiledFunction(Decorated):
    """Like a function of Cython, it has a `__code__`, and no Python code receives its calls."""

    __call__ = property(lambda self: self._function)


async def one() -> int:
    return 1


async def count(run: Run) -> int:
    return await run.step("count", one)


async def ending_of(function):
    store = MemoryDurable()
    await start(store, "order/1")
    await Worker(store).settle({"order": function})
    return await result(store, "order/1")


async def test_a_worker_refuses_a_compiled_workflow_function():
    """RUN-COMPILED"""
    with pytest.raises(Misconfigured, match="count is compiled"):
        await ending_of(CompiledFunction(count))


async def test_twin_a_decorator_that_forwards_the_code_is_not_compiled():
    assert await ending_of(Decorated(count)) == Finished(1)


class Traced:
    """Its `__call__` has a decorator that is written in C, as those of wrapt are."""

    __call__ = CompiledFunction(count)
    __call__.__wrapped__ = count


@pytest.mark.parametrize(
    "function",
    [partial(operator.call, count), partial(Context().run, count), Traced()],
    ids=["function of Python", "method of Python", "decorated __call__"],
)
async def test_twin_compiled_code_may_forward_to_the_workflow_function(function):
    assert await ending_of(function) == Finished(1)
