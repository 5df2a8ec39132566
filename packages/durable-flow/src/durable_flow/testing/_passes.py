"""One pass of a workflow, and how it ended: for tests that look at passes."""

import time
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass
from datetime import timedelta

from durable_core.contract import Checkpointer, Durable, Pass, Wait
from durable_flow.runtime import execution
from durable_flow.runtime.events import Observer
from durable_flow.runtime.execution import (
    ALIVE,
    BUDGET,
    Blocked,
    Completed,
    Sleeping,
    StepInterceptor,
)
from durable_flow.runtime.run import Run

__all__ = ["ALIVE", "Completed", "Outcome", "Sleeping", "Waiting", "folded", "resume"]


@dataclass(frozen=True, eq=False, repr=False)
class Waiting(Blocked):
    """The workflow waits for a signal or a message, without a deadline.

    It equals the `durable_core.Blocked` with the same keys.
    """

    def __eq__(self, other: object) -> bool:
        return vars(self) == vars(other) if isinstance(other, Blocked) else NotImplemented

    __hash__ = Blocked.__hash__


type Outcome[T] = Completed[T] | Sleeping | Waiting


async def resume[E, T](
    checkpointer: Checkpointer[E],
    holder: Pass,
    body: Callable[[Run[E]], Awaitable[T]],
    *,
    budget: timedelta = BUDGET,
    alive: timedelta = ALIVE,
    records: Mapping[str, object] | None = None,
    observer: Observer | None = None,
    durable: Durable[E] | None = None,
    monotonic: Callable[[], float] = time.monotonic,
    interceptor: StepInterceptor[E] | None = None,
) -> Outcome[T]:
    """Advances a workflow by one pass, and returns how it ended, as a `Worker` would see it.

    It is `durable_flow.runtime.resume`, with the same arguments. But a workflow that swallows a
    suspension waits like any other, and `Again` is returned as the value of `Completed`.

    Raises: `Fenced`, `NotEncodable` for the workflow's result, and whatever the workflow raises.
    """
    outcome = await execution.resume(
        checkpointer,
        holder,
        body,
        budget=budget,
        alive=alive,
        records=records,
        observer=observer,
        monotonic=monotonic,
        durable=durable,
        inspect_only=True,
        interceptor=interceptor,
    )
    return outcome if isinstance(outcome, Completed) else _as_waiting(outcome)


def folded(waits: Iterable[Wait]) -> Sleeping | Waiting:
    """Returns the outcome of a pass that suspended.

    The earliest deadline wins, and ties go to the least key.

    Clauses: [RUN-RESUME-OUTCOME]
    """
    return _as_waiting(execution.folded(waits))


def _as_waiting(outcome: Sleeping | Blocked) -> Sleeping | Waiting:
    return Waiting(outcome.waiting, outcome.listening) if isinstance(outcome, Blocked) else outcome
