"""Steps whose own writes commit with the step's record, in a transaction of the application."""

import inspect
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial, update_wrapper
from types import MethodType
from typing import Protocol, cast

from durable_core.contract import Host, StandIn, offers
from durable_core.errors import Misconfigured
from durable_core.parsing import signature_of
from durable_flow.runtime._functions.scope import scope


class Recorder(Protocol):
    """Runs the function of a step, and writes the step's record in the same transaction."""

    @property
    def is_test_double(self) -> bool:
        """Whether the store is in memory, so that a test may have a transaction around the step."""
        ...

    async def record(self, connection: object, work: Callable[[], Awaitable[object]], /) -> None:
        """Checks the fence, awaits `work` unless the step has a record, and records the result.

        This method may be called in any thread, and suspends only if `connection` or `work` does.

        Args:
            connection: With a transaction open, as for `joined`. The caller commits if this
                returns, and rolls back if this raises.
            work: Calls the function.
        """
        ...


class TransactionalStep:
    """The base class for step functions that write through an ORM, exactly once.

    [RUN-STEP-TRANSACTIONAL] The writes of a transactional function and the record of the step are
        one commit, also if the function is a method or is wrapped in `functools.partial`. If an
        exception follows the commit, the step returns the recorded result, and the exception is
        logged. A store that is no `Host` refuses the step before the function runs, unless the
        store is a test double in memory.

    Args:
        function: The application's function, whose name and annotations the object takes.

    Attributes:
        name: The function's qualified name.
        blocks: Whether the function is a plain `def`.
        is_method: Whether the function's first argument is the instance or class.
    """

    def __init__(self, function: Callable[..., object]) -> None:
        kind: object = type(function)
        if kind is classmethod or kind is staticmethod:
            raise Misconfigured(
                f"{function.__qualname__} has its decorators in the wrong order: put "
                f"@{type(function).__name__} on top"
            )
        update_wrapper(self, function)  # type: ignore[arg-type] # pyright: ignore[reportArgumentType]
        self.name: str = getattr(function, "__qualname__", repr(function))
        self.blocks: bool = not inspect.iscoroutinefunction(function)
        self.is_method: bool = _first_parameter(function) in ("self", "cls")

    def __set_name__(self, owner: type, name: str) -> None:
        # A function that is defined in the class, and not just assigned there, is a method.
        if self.name == f"{owner.__qualname__}.{name}":
            self.is_method = True

    def __get__(self, instance: object, owner: type | None = None) -> Callable[..., object]:
        step = cast("Callable[..., object]", self)  # subclasses have `__call__`
        return MethodType(step, instance) if self.is_method and instance is not None else step

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.name}>"

    async def attempt(
        self, recorder: Recorder, args: Sequence[object], kwargs: Mapping[str, object], /
    ) -> None:
        """Begins a transaction, awaits `recorder.record` inside, and commits."""
        raise NotImplementedError

    def refuse_call_in_workflow(self) -> None:
        """Refuses a direct call from a workflow or another step, which could write twice.

        Raises:
            Misconfigured: The caller runs in a workflow.
        """
        if scope.get() is not None:
            raise Misconfigured(
                f"{self.name} was called directly in a workflow or a step, where a crash would "
                f"repeat its writes: write run.step('name', {self.name}, …), with no other "
                "decorator above its own"
            )


def _first_parameter(function: Callable[..., object]) -> str:
    if not inspect.isfunction(function):
        return ""
    return next(iter(signature_of(function).parameters), "")


class TransactionalCall:
    """A transactional function, with all its arguments."""

    def __init__(
        self, function: TransactionalStep, args: Sequence[object], kwargs: Mapping[str, object]
    ) -> None:
        self.function = function
        self.args = args
        self.kwargs = kwargs

    def check_store(self, durable: object, workflow: str, key: str) -> None:
        """Raises `Misconfigured` if the store cannot commit with the step."""
        if not offers(durable, Host) and not is_test_double(durable):
            store = "resume() without durable=" if durable is None else type(durable).__name__
            raise Misconfigured(
                f"step {key!r} of workflow {workflow!r} commits the writes of {self.function.name} "
                f"with its record, which {store} cannot do: use the Postgres or SQLite store on "
                "the application's database, or make it an ordinary, idempotent step"
            )


def transactional_call(function: object, args: Sequence[object]) -> TransactionalCall | None:
    """Looks through `functools.partial` and methods. Returns `None` for an ordinary function."""
    kwargs: dict[str, object] = {}
    while isinstance(function, partial):
        args = (*function.args, *args)
        kwargs = function.keywords | kwargs
        function = function.func
    if isinstance(function, MethodType):
        args = (function.__self__, *args)
        function = function.__func__
    # Check the MRO too, because a mock with such a spec passes `isinstance`.
    if isinstance(function, TransactionalStep) and TransactionalStep in type(function).__mro__:
        return TransactionalCall(function, args, kwargs)
    return None


def is_test_double(durable: object) -> bool:
    """Returns whether a store is in memory, where a step's writes do not commit with its record."""
    return offers(durable, StandIn) and bool(durable.is_test_double)
