"""The configuration shared by a worker's parts, and the types of workflow functions."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextvars import ContextVar
from datetime import timedelta
from functools import partial
from typing import Never, Protocol

from durable_core import Retry
from durable_core.contract import Durable
from durable_core.history.sealing import Sealer
from durable_flow.runtime.events import Observer
from durable_flow.runtime.run import Run
from durable_flow.runtime.run.caching import WorkflowCache

type WorkflowFunction[E] = Callable[[Run[E]], Awaitable[object]]
"""A workflow function."""

type WorkflowFunctions[E] = (
    Mapping[str, WorkflowFunction[E]] | Sequence[WorkflowFunction[E]] | WorkflowFunction[E]
)
"""Workflow functions by name, a list of functions with names, or one `@workflow`."""


class _Job(Protocol):
    """A `@job`. It is a protocol, because the runtime does not import the jobs feature."""

    @property
    def workflow(self) -> WorkflowFunction[Never]: ...


type _FunctionOrJob[E] = WorkflowFunction[E] | _Job
type FunctionsOrJobs[E] = (
    Mapping[str, _FunctionOrJob[E]] | Sequence[_FunctionOrJob[E]] | _FunctionOrJob[E]
)
"""`WorkflowFunctions`, of which any may be a job. Called with a `Run`, a job runs its workflow."""

queue_of_pass: ContextVar[str | None] = ContextVar("durable_queue_of_pass", default=None)
"""The queue of the current turn, if its store says which that is."""


class WorkerSettings[E = Never](Protocol):
    """The arguments of `Worker`, documented there, and the values derived from the store."""

    limit: int
    budget: timedelta
    retry: Retry
    observer: Observer | None
    give_up_on: Sequence[type[BaseException]]
    crashes: int
    grace: timedelta
    name: str
    log_messages: bool
    cache: WorkflowCache | None
    queues: Sequence[str] | None

    lease: timedelta
    monotonic: Callable[[], float]
    sealer: Sealer

    @property
    def durable(self) -> Durable[E]:
        """The store."""
        ...


class PassObserver(partial[None]):
    """An observer that ignores the events of steps, so that a pass need not make them."""


def step_observer[E](settings: WorkerSettings[E]) -> Observer | None:
    """Returns the observer for the events of steps, or `None` if none wants them."""
    return None if isinstance(settings.observer, PassObserver) else settings.observer


def heartbeat_interval[E](settings: WorkerSettings[E]) -> float:
    """Returns the seconds between two renewals of a turn."""
    return settings.lease.total_seconds() / 3


def may_log_messages[E](settings: WorkerSettings[E]) -> bool:
    """Returns whether the log may show the message of an exception, and not only the type."""
    return settings.log_messages and not settings.sealer.hides_values
