"""The advice after a failed trial. It never suggests `skip=`, which would hide real bugs."""

import sys
from collections.abc import Iterator, Sequence
from traceback import walk_tb

from durable_core import Retry
from durable_core.contract import Listed
from durable_core.engines.steps import time_limit_of
from durable_core.errors import NoReply, NotAsked
from durable_flow import entities
from durable_flow._saga.records import UNDO
from durable_flow.testing import _django
from durable_flow.testing._simulation.faults import (
    CANCEL_IN_OUTAGE,
    CANCEL_WHILE_UNREAD,
    Fault,
)
from durable_flow.testing._simulation.frames import raising_line
from durable_flow.testing._simulation.trial import Attempts, Place, Stalled, Trial

_UNDO = (
    "Undo what was done, in a `Saga` that declares each undo before its step, and release a lock "
    "in `finally`. If it may stay, or the work may be left undone, allow for `sim.cancelled`.\n"
    "A cancel after the saga's block undoes nothing. So run a step that cannot be undone inside "
    "the block, with `saga.finish`. Keep the steps that must follow it inside the block too."
)
_CANCELLED_JOB = (
    "A cancelled job is not retried, and may have had all or part of its effect. If that must not "
    "stay, as with a charge, make the job a workflow, with a `Saga` that declares each undo before "
    "its step. Otherwise allow for `sim.cancelled`."
)
_SNOOZED_OUT = (
    "The time that a fault takes counts towards `give_up_after`. Raise it to an hour or more, or "
    "allow for the job's failure."
)
_NOTHING_TO_UNDO = (
    "An undo also runs if its step has done nothing, and then must do nothing either. Let the "
    "step store its idempotency key, and undo only what is stored under that key."
)
_TOO_LATE = (
    "A workflow that has ended as cancelled takes no signal or message: send it "
    "`if not sim.cancelled`. An `ask` that the cancellation cuts off raises `NoReply` or "
    "`NotAsked`."
)
_SLACK = (
    "A fault delays the work. Let `sim.run` go on for another hour before you assert. If a timeout "
    "or a deadline has passed, check that your code handles that, and allow for it."
)
_LATE_MESSAGE = (
    "After a time without workers, a timer or a job can come before a message that was sent "
    "earlier. Let one workflow or entity receive the message and keep the timer, because it gets "
    "them in the order of arrival."
)
_OVERTAKEN = (
    "A cancel overtakes a signal or a message that no worker has read yet. If a signal makes a "
    "saga final, wait for it with `saga.finish_on`. If the cancel may win, allow for "
    "`sim.cancelled`."
)
_PATIENT_ASK = (
    "A fault delays the reply. Give `ask` a `timeout=` of an hour, which takes no real time."
)
_KEY = (
    "Pass an idempotency key: `run.idempotency_key(name)`, `current_job().id` in a job, or "
    "`idempotency_key(ctx)` in a tool, and let the fake drop a repeated one. A row that the step "
    "commits needs a unique key too. If the service takes no key, as with mail, allow the repeat "
    "in your assertion."
)
_ROW = (
    "The {step} violates a constraint. If it has met its own row, insert it only if it is "
    "missing, or in a step of its own that calls no service, with `@atomic` or `@transactional`."
)
_FROM_THE_TOP = "The {step} began again from its top, and no rollback takes back a call."
_SKIPPED = (
    "The {step} ran again, but did not come to {call}. Do not return early because a row or an "
    "earlier effect exists: mark the work as done last, or give each effect its own step."
)
_HALF_DONE = (
    "The {step} was cut off half done, and after a cancel it does not run again. An undo cannot "
    "rely on a row that the step writes: let it ask the service, by the step's idempotency key."
)
_CAUGHT = (
    "The {step} has caught the error, and gone on. After a network error the call may or may not "
    "have had its effect: let the error out, so that the step is retried."
)
_HOOK = "A hook after the commit is never retried. Make that call in the next step, or in a job."
_LEFT_OPEN = (
    "The step may have left a transaction open. A simulated crash runs no `except Exception`, and "
    "closes no connection: use `with session.begin():`, or roll back in `finally`."
)
_GAVE_UP = (
    "The {step} gave up with {error}. Catch `StepFailed` if the work can go on without it. "
    "Otherwise give it `retry=Retry.forever()`, and pass a duration as `until=`."
)
_REPLAY = "If the workflow has an effect outside a step, move it into one: each replay repeats it."
_DJANGO = (
    "In a test of Django, use `simulate` of `durable_flow.django.testing`, which runs the steps in "
    "the test's transaction."
)


_BUGS = TypeError, AttributeError, NameError, LookupError, ArithmeticError, ImportError
# Each driver and each ORM has classes of its own, under these names.
_OF_OPEN_TRANSACTIONS = {"OperationalError", "InvalidRequestError", "TransactionManagementError"}
_OF_REPEATED_ROWS = {"IntegrityError", "UniqueViolationError"}


def advise(trial: Trial, error: BaseException, listed: Sequence[Listed]) -> list[str]:
    """Returns a sentence or two for each likely cause."""
    if not trial.struck:
        return _without_fault(trial, listed)
    if trial.cancelled and isinstance(error, (NotAsked, NoReply)):
        return [_TOO_LATE]
    if isinstance(error, TimeoutError) and _is_raised_by_ask(error):
        return [_PATIENT_ASK, *_on_steps(trial, listed)]
    if has_left_transaction(trial):
        return [_LEFT_OPEN]
    if any(one.has_lost_hooks for one in trial.attempts.values()):
        return [_HOOK]
    fault, place = trial.struck[-1]
    if fault == CANCEL_WHILE_UNREAD:
        return [_OVERTAKEN]
    if Fault.NO_WORKER in fault:
        return [_LATE_MESSAGE]
    advice = list(_on_steps(trial, listed))
    if Fault.CANCEL in fault and place.step is not None and place.step.is_job:
        return [_CANCELLED_JOB]
    if Fault.CANCEL in fault:
        return [_on_cancel(trial), *advice]
    return [*(advice or [_SLACK, _REPLAY]), *_on_shared_outage(trial)]


def has_left_transaction(trial: Trial) -> bool:
    """Returns whether a trial has failed as if a crash at a call had left a database locked."""
    has_crashed = any(place.call and Fault.CRASH in fault for fault, place in trial.struck)
    if trial.error is None or not has_crashed:
        return False
    errors = [one.error for one in trial.attempts.values() if one.error]
    hangs = isinstance(trial.error, Stalled) and not errors
    return hangs or any(_is_among(one, _OF_OPEN_TRANSACTIONS) for one in (trial.error, *errors))


def _without_fault(trial: Trial, listed: Sequence[Listed]) -> list[str]:
    advice = [_DJANGO] if _lacks_helper_of_django() else []
    failed = {one.workflow for one in listed if one.state == "failed"}
    for one in reversed(trial.attempts.values()):
        if isinstance(one.error, _BUGS):  # a programming error, which no retry fixes
            return [_on_own_error(one), *advice]
        if one.error and _has_given_up(one):
            if one.step.workflow in failed and one.step.retry and not one.step.is_job:
                return [_GAVE_UP.format(step=one.step, error=type(one.error).__name__), *advice]
            return [_on_own_error(one), *advice]
    shown = {one.workflow: one.reason for one in listed}
    for workflow, reason in trial.failed.items():
        if shown.get(workflow) != reason:
            return [f"{workflow} had failed: {reason}", *advice]
    return advice


def _on_cancel(trial: Trial) -> str:
    fault, place = trial.struck[-1]
    if fault == CANCEL_IN_OUTAGE:
        return _NOTHING_TO_UNDO
    if place.call is None:
        return _UNDO
    return f"{_HALF_DONE.format(step=place.step)}\n{_UNDO}"


def _on_shared_outage(trial: Trial) -> Iterator[str]:
    fault, place = trial.struck[-1]
    failed = [one.step for one in trial.attempts.values() if one.failures]
    steps = list(dict.fromkeys(str(one) for one in failed if one.service == place.group))
    if Fault.OUTAGE in fault and len(steps) > 1:
        yield f"Steps with one function share an outage, as {steps[0]} and {steps[1]} do."


def _on_steps(trial: Trial, listed: Sequence[Listed]) -> Iterator[str]:
    fault, place = trial.struck[-1]
    if place.step is not None and place.step.is_single and fault != Fault.CANCEL:
        yield (
            f"The {place.step} runs at most once, so it rightly fails here, whether or not it has "
            "had its effect. Allow for that in your assertion."
        )
        return
    failing = [one for one in trial.attempts.values() if one.is_last_simulated]
    if broken := next(filter(_has_bug, trial.attempts.values()), None):
        yield _on_own_error(broken)
    elif exhausted := next(filter(_has_given_up, failing), None):
        yield _on_giving_up(exhausted)
    elif any("still snoozes after its give_up_after" in (one.reason or "") for one in listed):
        yield _SNOOZED_OUT
    elif not trial.cancelled and (unretried := _first_unretried(failing, listed)):
        yield _on_unretried(unretried, place)
    elif place.call is not None and Fault.CANCEL not in fault:
        yield from _on_call(trial)
    if repeated := next((one for one in trial.attempts.values() if one.is_repeated), None):
        yield f"The {repeated.step} ran twice. {_KEY}"
        yield _REPLAY


def _on_call(trial: Trial) -> Iterator[str]:
    """Explains why a fault at a call inside a step did harm, from what the step did next."""
    fault, place = trial.struck[-1]
    own = next(one for one in trial.attempts.values() if place in one.struck)
    if Fault.CRASH not in fault and not (own.failures or own.snoozes):
        yield _CAUGHT.format(step=own.step)
    elif own.error is not None:
        yield _on_own_error(own)
    elif own.has_returned and own.calls[place.key] == 1:
        yield _SKIPPED.format(step=own.step, call=place.call)
    elif own.has_returned:
        yield f"{_FROM_THE_TOP.format(step=own.step)} {_KEY}"


def _has_bug(attempts: Attempts) -> bool:
    """Returns whether a step's own error looks like a bug.

    It must have failed more than once: an exception in `failures=` may be of any class, but ends
    the step immediately.
    """
    is_suspect = isinstance(attempts.error, _BUGS) and attempts.failures > 1
    return is_suspect or _is_among(attempts.error, _OF_REPEATED_ROWS)


def _on_own_error(attempts: Attempts) -> str:
    step, error = attempts.step, attempts.error
    if _is_among(error, _OF_REPEATED_ROWS):
        return _ROW.format(step=step)
    line = raising_line(error) if error else None
    where = f" at {line.where}" if line else ""
    return f"The {step} ends with {type(error).__name__}{where}, which is no simulated error."


def _on_unretried(attempts: Attempts, place: Place) -> str:
    said = f"The {attempts.step} was not retried, and may have had its effect."
    if place.call is not None:
        raised = place.call.service.raises
        if attempts.error is not None:
            instead = type(attempts.error).__name__
            return f"{said} It turns {raised.__name__} into {instead}: let a network error out."
        if attempts.step.retried and not issubclass(raised, attempts.step.retried):
            return f"{said} Add {raised.__name__} to `Retry(on=...)`, or leave `on=` out."
    return (
        f"{said} Give it `retry=Retry()`, and list in `failures=` only refusals, and no network "
        "error."
    )


def _is_among(error: BaseException | None, names: set[str]) -> bool:
    return any(kind.__name__ in names for kind in type(error).__mro__)


def _has_given_up(attempts: Attempts) -> bool:
    """Returns whether a step has used up its attempts or its time limit.

    Without `retry=`, the worker's default policy applies. Each message cuts its delays short.
    """
    limit = time_limit_of(attempts.step.retry)
    if limit is not None and attempts.last_at - attempts.first_at >= limit:
        return True
    return attempts.failures >= (attempts.step.retry or Retry()).attempts


def _first_unretried(failing: Sequence[Attempts], listed: Sequence[Listed]) -> Attempts | None:
    ended = {one.workflow for one in listed if one.state in ("finished", "failed")}
    return next((one for one in failing if one.failures == 1 and one.step.workflow in ended), None)


def _on_giving_up(attempts: Attempts) -> str:
    if attempts.step.key.startswith(UNDO):  # only an optional undo can give up
        return f"The {attempts.step} is optional, and was left out. Allow for that, or require it."
    seconds = (attempts.last_at - attempts.first_at).total_seconds()
    after = f"{attempts.failures} attempts in {seconds:.0f} s"
    return (
        f"The {attempts.step} gave up after {after if attempts.failures > 1 else 'one attempt'}. "
        "`retry=Retry()` lasts about an hour. A step that gives up may have had its effect, so a "
        "cleanup needs `Retry.forever()`, and a saga's step that has no undo `saga.finish`."
    )


def _is_raised_by_ask(error: BaseException) -> bool:
    modules = (frame.f_globals.get("__name__") for frame, _ in walk_tb(error.__traceback__))
    return any(str(module).startswith(f"{entities.__name__}.") for module in modules)


def _lacks_helper_of_django() -> bool:
    return "django.test" in sys.modules and _django.step_executor is None
