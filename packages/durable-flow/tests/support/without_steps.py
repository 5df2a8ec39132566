"""Makes the entities of a test run as if they were written with `steps=False`."""

import inspect
from functools import partial

from durable_flow.entities._current import requests
from durable_flow.entities._declaration import Declaration
from durable_flow.runtime import Run

_CALLS = {name for name in dir(Run) if not name.startswith("_")} - {"workflow"}


class _NoRun(Run):
    """Is enough for `current_request`, and for the step of `Bank`, which only notes something."""

    def __init__(self, records):
        self._records = records

    async def step(self, _name, function, *args):
        return await function(*args)


def _call(function, request, *args):
    run = _NoRun(request._records)
    requests[run] = request
    try:
        function(run, *args).send(None)
    except StopIteration as returned:
        return returned.value
    finally:
        del requests[run]
    raise AssertionError(f"{function} has waited for something")


def _needs_no_run(function):
    if not inspect.iscoroutinefunction(function):
        return False
    code = function.__code__
    return code.co_qualname.startswith("Bank.") or _CALLS.isdisjoint(code.co_names)


def declare_without_steps(monkeypatch):
    """Applies to each `async def` entity that makes no call of `run`, and to that of `Bank`."""

    def replace(name, change):
        def read(declaration):
            own = vars(declaration)
            return change(own[name]) if _needs_no_run(own["function"]) else own[name]

        def write(declaration, value):
            vars(declaration)[name] = value

        monkeypatch.setattr(Declaration, name, property(read, write), raising=False)

    replace("caller", lambda _: None)
    replace("function", lambda function: partial(_call, function))
