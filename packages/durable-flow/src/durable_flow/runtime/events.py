"""The events that a worker and the passes emit, and the observer of the events."""

from collections.abc import Callable
from datetime import timedelta

from durable_core.contract import Value
from durable_core.engines.failures import log as log


class Event(Value):
    """The base class of the events that an observer receives. Each kind is a frozen dataclass."""


class OfPass(Event):
    """An event about one pass of a workflow.

    Attributes:
        workflow: The workflow's id.
        token: The fencing token of the pass.
    """

    workflow: str
    token: int


class OfStep(OfPass):
    """An event about a step, or another call of a workflow.

    Attributes:
        key: The call's name.
    """

    key: str


class PassBegan(OfPass):
    """A pass is about to call the workflow function.

    Attributes:
        attempt: The workflow's attempt, from one.
        lapses: Counts the preceding passes that were never acknowledged, such as killed passes.
    """

    attempt: int
    lapses: int = 0


class PassEnded(OfPass):
    """A pass ended.

    Attributes:
        ending: "completed", "cancelled", "began again", "sleeping", "waiting", "failed", "lost" or
            "handed back".
    """

    ending: str


class ClaimLost(OfPass):
    """The pass no longer holds the workflow."""


class WritesLost(OfPass):
    """The store has lost records of the workflow, as in a failover. The workflow is replayed."""


class StepBegan(OfStep):
    """A step function is about to run.

    The event is emitted in the step's own task, whose context the step function sees.
    """


class StepRaised(OfStep):
    """A step function raised.

    Attributes:
        error: The name of the exception's type.
    """

    error: str


class JobSnoozed(StepRaised):
    """A job raised `Snooze`, and runs again later. The attempt has not failed."""


class StepRecorded(OfStep):
    """A call of the pass wrote the call's record.

    Attributes:
        first: As in `Recorded`.
    """

    first: bool


class StepReplayed(OfStep):
    """A call of the pass found the call's record."""


class PutBack(Event):
    """The workflow was requeued, and the attempt does not count.

    Attributes:
        workflow: The workflow's id.
        reason: Why it was requeued.
        again_in: How long until it runs again.
    """

    workflow: str
    reason: str
    again_in: timedelta


class Retried(Event):
    """The attempt failed, and the workflow will be retried.

    Attributes:
        workflow: The workflow's id.
        reason: Why it failed.
        attempt: The attempt that failed.
        again_in: How long until it runs again.
    """

    workflow: str
    reason: str
    attempt: int
    again_in: timedelta


class GaveUp(Event):
    """The workflow has failed permanently, and does not run again until revived.

    Attributes:
        workflow: The workflow's id.
        reason: Why it failed.
        attempt: The attempt that failed.
    """

    workflow: str
    reason: str
    attempt: int


class Serving(Event):
    """A worker with `queues=` begins. No other worker emits this.

    Attributes:
        queues: The names of its queues.
    """

    queues: tuple[str, ...]


class StoreLost(Event):
    """The store is unavailable; emitted once for each outage.

    Attributes:
        reason: The store's error.
        needs_restart: The store cannot recover in this process, as when SQLite's log was deleted.
            This is also emitted during an outage.
    """

    reason: str
    needs_restart: bool = False


class StoreBack(Event):
    """The store is available again."""


class Stalled(Event):
    """Steps past the timeout or budget hold all slots of the worker, which runs nothing else."""

    workflows: tuple[str, ...]
    """The ids of the stalled steps' workflows."""


class Unstalled(Event):
    """One of the stalled steps has ended."""


Observer = Callable[[Event], object]
"""A function that receives each event."""


def notify(observer: Observer | None, event: Event) -> None:
    """Emits an event. An observer that raises is logged and never breaks a pass."""
    if observer is None:
        return
    try:
        observer(event)
    except Exception as error:
        # Hide the error's context. It may be a step's error, whose message must not always be
        # logged.
        # This also works for an exception whose class is frozen.
        BaseException.__setattr__(error, "__suppress_context__", True)
        log.exception("an observer raised", extra={"durable_event": type(event).__name__})
