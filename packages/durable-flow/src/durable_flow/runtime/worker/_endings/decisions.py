"""A worker's decisions about a turn, and how each is sent and reported."""

import re
from contextlib import nullcontext
from datetime import datetime, timedelta
from typing import assert_never, cast

from durable_core.contract import Delivery, Durable, Turn, Value, Wait
from durable_core.engines.postponing import leave_to_others
from durable_core.engines.records import observable, seal_failure
from durable_core.engines.steps import SOON, AgainWithCopy
from durable_core.engines.stores import thresholds
from durable_core.history.sealing import Sealer
from durable_flow.runtime._introspection.owners import RUNTIME
from durable_flow.runtime.events import GaveUp, PutBack, Retried, log, notify
from durable_flow.runtime.history import cancelled_outcome
from durable_flow.runtime.run import Again, Run
from durable_flow.runtime.worker._failures.failure_log import FailureLog
from durable_flow.runtime.worker._settings import WorkerSettings

_LACKS_ONE_ARGUMENT = re.compile(r"\w+\.(step|sleep)\(\) missing 1 required positional argument")


class Finish(Value):
    """The workflow has an outcome, or continues as new if the value is `Again`. [RUN-AGAIN]

    `seen` is the key of the last message that the workflow function read. The store refuses the
    finish if it has a later one. [DUR-FINISH-UNREAD] `has_unread` says that the store has such a
    message, but that another pass would not read it either.
    """

    value: object
    seen: str | None
    ending: str = "completed"
    has_unread: bool = False

    @classmethod
    def cancelled(cls, reason: str) -> Finish:
        """Returns the decision to end a workflow as cancelled."""
        return cls(cancelled_outcome(reason), None, "cancelled")


class Pause(Value):
    """The workflow waits. `reason` and `trace` describe a step waiting for a retry."""

    due: datetime | None
    waiting: tuple[Wait, ...]
    ending: str
    reason: str | None = None
    trace: str = ""


class Paused(Pause):
    """A pause that is already stored, so the worker does not send it."""


class Fail(Value):
    """The attempt failed. The next one has the number `attempt`, and is due after `again_in`."""

    reason: str
    again_in: timedelta | None
    attempt: int | None = None
    error: BaseException | None = None
    trace: str = ""
    ending: str = "failed"
    # Whether a message or a signal cut the last backoff short, so that this failure uses up no
    # attempt.
    is_early: bool = False
    is_waived: bool = False  # the workflow is retried without using up an attempt

    @property
    def is_permanent(self) -> bool:
        """Whether there is no next attempt."""
        return self.again_in is None


class HandBack(Value):
    """The workflow is requeued, and the attempt does not count.

    With `is_shown`, operators see the workflow as retrying, with the reason.
    """

    reason: str
    again_in: timedelta = timedelta(0)
    ending: str = "handed back"
    is_shown: bool = False


type Decision = Finish | Pause | Fail | HandBack

# The decision for a workflow whose outcome is already stored. [RUN-JOB-ONE-COMMIT]
FINISHED = Finish(None, None)
SHUTTING_DOWN = HandBack("the worker is shutting down")
OUTDATED = HandBack("the class of a replayed exception was loaded")  # [RUN-CAUGHT-LOADED]
CLAIM_LOST = HandBack("the claim was lost", SOON, "lost")


async def send_decision(store: Durable, turn: Turn, decision: Decision) -> None:
    """Makes the one call to the store that ends a turn."""
    match decision:
        case Finish(value, seen) if isinstance(value, Again):
            again = cast("Again[object]", value)  # `Again` may hold any value
            with thresholds.copying() if isinstance(again, AgainWithCopy) else nullcontext():
                await store.restart(turn, again.value, after=seen)
        case Finish(value, seen):
            await store.finish(turn, value, seen=seen)
        case Pause():
            sealer = Sealer.of(store)
            waiting = sealer.seal_waits(decision.waiting)
            trace = sealer.seal(decision.trace)
            await store.pause(
                turn, decision.due, waiting=waiting, reason=decision.reason, trace=trace
            )
        case Fail():
            sealer = Sealer.of(store)
            reason = seal_failure(sealer, decision.reason, decision.error)
            trace = sealer.seal(decision.trace)
            await store.fail(turn, reason, decision.again_in, trace=trace, attempt=decision.attempt)
        case HandBack(is_shown=True):
            await leave_to_others(store, turn, decision.reason, decision.again_in)
        case HandBack():
            await store.hand_back(turn, decision.again_in)
        case _:
            assert_never(decision)


def is_bad_call(error: BaseException) -> bool:
    """Returns whether Python refused the arguments of a method of `Run`, as in `run.sleep()`.

    The interpreter raises this before the method has a frame, and gives the error no attribute. The
    error's message, which begins with the method's qualified name, is the only evidence.
    """
    own = (base for base in Run.__mro__ if base.__module__.startswith(RUNTIME))
    classes = tuple(f"{base.__qualname__}." for base in own)
    return type(error) is TypeError and str(error).startswith((*classes, "BlockingRun."))


def _advice_on_name(error: BaseException | None) -> str:
    """Returns a hint for a call such as `run.step(charge)`, or "" for any other error.

    That call lacks the step's name, but Python reports that `function` is missing.
    """
    if error is not None and is_bad_call(error) and _LACKS_ONE_ARGUMENT.match(str(error)):
        return " (the first argument is the call's name)"
    return ""


def report_decision(
    settings: WorkerSettings, delivery: Delivery, decision: Decision, failures: FailureLog
) -> None:
    """Reports a failure or a requeue that the store has accepted.

    [RUN-WORK-LOG] Without any logging configured, the first failure of a kind prints the workflow,
        the attempt, the step, the error, the line and the next attempt, and the traceback without
        the frames of this library. A name without a workflow function, an unavailable store and a
        stopping worker are logged as well. Values of steps are never logged.
    """
    workflow = delivery.workflow
    if isinstance(decision, Fail):
        again_in = decision.again_in
        failures.log_pass(
            decision.reason + _advice_on_name(decision.error), decision.error, again_in
        )
        reason = observable(settings.sealer, decision.reason, decision.error)
        if again_in is None:
            notify(settings.observer, GaveUp(workflow, reason, delivery.attempt))
        else:
            notify(settings.observer, Retried(workflow, reason, delivery.attempt, again_in))
    elif isinstance(decision, HandBack):
        seconds = decision.again_in.total_seconds()
        log.info("%s: requeued, to resume in %.1f s: %s", workflow, seconds, decision.reason)
        notify(settings.observer, PutBack(workflow, decision.reason, decision.again_in))
