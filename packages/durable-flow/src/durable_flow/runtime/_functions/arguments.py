"""Names that both `Run` and the engine use, kept here so that `Run` need not load the engine."""

from collections.abc import Awaitable, Callable

type AsyncStepFunction[*Ts, T] = Callable[[*Ts], Awaitable[T]]
type StepFunction[*Ts] = Callable[[*Ts], object]  # async or plain

NOTHING = object()  # stands for a missing argument, since `None` is a valid value
