"""What the signatures of `Run` share with the engine, which an import of `Run` does not load."""

from collections.abc import Awaitable, Callable

type AsyncStepFunction[*Ts, T] = Callable[[*Ts], Awaitable[T]]
type StepFunction[*Ts] = Callable[[*Ts], object]  # async or plain

NOTHING = object()  # `None` is a value like any other
