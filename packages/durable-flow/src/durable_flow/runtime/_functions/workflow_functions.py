"""Checks and calls a workflow function, and resolves that of a child."""

import inspect
import sys
from collections.abc import Awaitable, Callable
from types import FunctionType
from typing import Protocol, cast
lazy from uuid import UUID

from durable_core.engines.steps import NotAwaited
from durable_core.engines.values import is_async_def, written_annotations
from durable_core.errors import Misconfigured
from durable_core.parsing import Parser
from durable_flow.runtime._introspection.compiled import compiled_function_in

_OWN_MODULES = "durable_core.", "durable_flow."

_DECORATE = "decorate it with `@durable_flow.workflow`"
_IS_PLAIN = f"is a plain function: write `async def`, or {_DECORATE}"
# The default of `returns`. It cannot be `None`, which is a valid type.
NOT_GIVEN = cast("Parser[object]", object())


class TypedWorkflow[Input, T](Protocol):
    """A workflow function that knows its name and types, as `durable_flow.workflow` makes."""

    @property
    def workflow_name(self) -> str:
        """The prefix of the ids of the function's workflows."""
        ...

    @property
    def returns(self) -> Callable[[object], T]:
        """The parser of the result."""
        ...

    def id(self, key: int | str | UUID, /) -> str:
        """Returns the id of the workflow with this key."""
        ...

    def check_input(self, workflow: str, value: Input, /) -> object:
        """Refuses an input that the function could not read.

        Returns the stored form, or `None` to store the input unchanged.
        """
        ...


class TakesInput[**Arguments, T](Protocol):
    """A `TypedWorkflow` whose input is described by a `ParamSpec`.

    With a type variable for the input, pyright would widen a `Literal`.
    """

    @property
    def returns(self) -> Callable[[object], T]:
        """The parser of the result."""
        ...

    def check_input(
        self, workflow: str, /, *args: Arguments.args, **kwargs: Arguments.kwargs
    ) -> object:
        """Refuses an input that the function could not read."""
        ...


def queue_of_child(workflow: object, given: str | None) -> str | None:
    """Returns the queue that a call gives to a child, or else the one that a job has declared."""
    return getattr(workflow, "_declared_queue", None) if given is None else given


def resolve_child(
    key: str, workflow: object, args: tuple[object, ...], returns: Parser[object]
) -> tuple[str, object, Parser[object]]:
    """Returns the id, the input and the parser that the arguments of `Run.child` stand for."""
    if hasattr(workflow, "workflow_name") and len(args) in (1, 2):
        # A function with `workflow_name` is a `@workflow`.
        typed = cast("TypedWorkflow[object, object]", workflow)
        child = typed.id(cast("str", args[0]))  # `id` refuses an invalid key
        value = args[1] if len(args) == 2 else None
        value = _checked_input(typed, child, value)
        return child, value, typed.returns if returns is NOT_GIVEN else returns
    if callable(workflow) or len(args) > 1 or returns is NOT_GIVEN:
        raise Misconfigured(
            f"write run.child({key!r}, id, input, returns=type), or run.child({key!r}, function, "
            "key, input) for a function with `@workflow`"
        )
    # The cast is safe because the engine checks the id when it starts the child.
    return cast("str", workflow), args[0] if args else None, returns


def resolve_children(
    key: str, workflow: object, items: list[object], returns: Parser[object]
) -> tuple[str, list[object], Parser[object]]:
    """Returns the name, inputs and parser that the arguments of `Run.children` stand for."""
    if hasattr(workflow, "workflow_name"):
        # A function with `workflow_name` is a `@workflow`.
        typed = cast("TypedWorkflow[object, object]", workflow)
        inputs = [
            _checked_input(typed, f"{typed.workflow_name}/…/{number}", item)
            for number, item in enumerate(items)
        ]
        return typed.workflow_name, inputs, typed.returns if returns is NOT_GIVEN else returns
    if callable(workflow) or returns is NOT_GIVEN:
        raise Misconfigured(
            f"write run.children({key!r}, name, items, returns=type), or run.children({key!r}, "
            "function, items) for a function with `@workflow`"
        )
    return cast("str", workflow), items, returns  # the engine checks the name later


def _checked_input(typed: TypedWorkflow[object, object], workflow: str, value: object) -> object:
    to_store = typed.check_input(workflow, value)
    return value if to_store is None else to_store


def check_workflow_function(function: object) -> None:
    """Refuses a function whose signature shows a need for the decorator, or that is compiled."""
    _refuse_compiled(function)
    if not isinstance(function, FunctionType):
        return
    code = function.__code__
    has_parameters = code.co_argcount > 0
    run_type = written_annotations(function).get(code.co_varnames[0]) if has_parameters else None
    if "BlockingRun" in str(run_type) and not inspect.iscoroutinefunction(function):
        raise Misconfigured(f"the workflow function {function.__qualname__} {_IS_PLAIN}")
    if code.co_argcount - len(function.__defaults__ or ()) > 1:
        raise Misconfigured(
            f"the workflow function {function.__qualname__} takes more than the run: {_DECORATE}, "
            "or read the input with `run.input`"
        )


def _takes_no_run(function: object) -> bool:
    """Returns whether a function gets no `Run`, as for a job or an entity without steps."""
    return getattr(function, "_takes_no_run", False) is True


def _refuse_compiled(function: object) -> None:
    """Raises `Misconfigured` for a function that is compiled to machine code. [RUN-COMPILED]"""
    compiled = compiled_function_in(function, is_exempt=_takes_no_run)
    # A method that is written in C has no module, so that of its class is used.
    owner = getattr(compiled, "__self__", None)
    owners_class = owner if isinstance(owner, type) else type(owner)
    module = getattr(compiled, "__module__", None) or owners_class.__module__
    only_forwards = module in sys.stdlib_module_names or module.startswith(_OWN_MODULES)
    if compiled is None or only_forwards:
        return
    raise Misconfigured(
        f"the workflow function {module}.{getattr(compiled, '__name__', '')} is compiled, so a "
        "worker cannot find its `finally`, `except` and `with`, and a cancellation would skip "
        "cleanup steps. Deploy its module uncompiled: only steps and jobs may be compiled"
    )


def call_workflow_function[R, T](
    function: Callable[[R], Awaitable[T]], run: R, workflow: str, not_awaited: NotAwaited
) -> Awaitable[T]:
    """Calls a workflow function, and returns the awaitable.

        def order(run):  # lacks `async`, or the decorator
            return run.input(int) + 1

    Python's `TypeError` about a coroutine would not name the cause.
    Test: `test_a_plain_body_that_uses_a_result_is_told_to_take_the_decorator`.
    """
    cause = None
    returned: object = None
    if not is_async_def(function):
        check_workflow_function(function)
    elif hasattr(function, "__wrapped__"):
        _refuse_compiled(function)
    try:
        returned = function(run)
    except Exception as error:
        if not not_awaited:
            check_workflow_function(function)
            raise
        # The function has failed because it used the result of a call like `run.input` without
        # `await`.
        cause = error
    if inspect.isawaitable(returned):
        return returned
    for call in not_awaited.values():
        call.close()
    has_yield = inspect.isasyncgen(returned)
    problem = (
        "has a `yield`: a workflow function must return its result" if has_yield else _IS_PLAIN
    )
    raise Misconfigured(f"the function of workflow {workflow!r} {problem}") from cause
