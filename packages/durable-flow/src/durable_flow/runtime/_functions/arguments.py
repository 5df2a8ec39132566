"""What the signatures of `Run` share with the engine, which an import of `Run` does not load."""

from collections.abc import Awaitable, Callable
from typing import TypeAlias, TypeVarTuple

from durable_core.contract import T

Ts = TypeVarTuple("Ts")
AsyncStepFunction: TypeAlias = Callable[[*Ts], Awaitable[T]]
StepFunction: TypeAlias = Callable[[*Ts], object]  # async or plain

NOTHING = object()  # `None` is a value like any other
