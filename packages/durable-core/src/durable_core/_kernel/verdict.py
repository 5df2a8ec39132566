"""Rule 6, for a workflow that has failed: what a retry or a cancellation may withdraw."""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from durable_core import keys
from durable_core._failure_report import why_no_retry_helps
from durable_core._kernel.calls import Call
from durable_core._kernel.journal import Journal
from durable_core._kernel.loop.unwinding import frames_of, guarded_line
from durable_core._kernel.machine.failures import Answer
from durable_core._kernel.machine.machine import Machine
from durable_core.history import _engine_events as events
from durable_core.history._retry_requests import calls_to_retry

_UNDONE = "its saga is undone"
_STOPPED_CHILD = "it has cancelled a child since its failure"
_MOST_NAMED = 5  # steps in a refusal


class Verdict(NamedTuple):
    """How a failure stands.

    Attributes:
        stop: What a retry withdraws, or why it is refused.
        for_cancellation: The calls that a cancellation withdraws, or none if none would raise it.
        for_resume: Those that `resume` withdraws: exceptions that not even a wait has followed.
        is_spent: A step has had all its attempts from the worker.
    """

    stop: events.Stop
    for_cancellation: tuple[str, ...] = ()
    for_resume: tuple[str, ...] = ()
    is_spent: bool = False


def judge(machine: Machine, error: BaseException) -> Verdict:
    """Returns how the failure of a replay stands."""
    if why_no_retry_helps(error):
        return Verdict(events.Stop((), _UNDONE))
    failures = machine.failures
    journal = machine.journal
    seen = [failure.call for failure in failures.unanswered.values()]
    calls = {call.name: call for call in (*seen, *failures.unseen())}
    failed = _open_to_retry(journal, calls.values())
    children = tuple(one.name for one in machine.calls if keys.CHILD + one.key in journal.records)
    if answers := failures.answers_to(error):
        forced = dict.fromkeys([*_reopened_by_force(journal, answers), *failed])
        refusal = _has_run(answers) + _left_open(machine)
        return Verdict(events.Stop(tuple(forced), refusal, children))
    stop = events.Stop(failed, _STOPPED_CHILD if failures.has_stopped_child else "", children)
    raises_cancelled = any(
        failure.error is not None and _would_raise_cancelled(machine, failure.call)
        for failure in failures.unanswered.values()
    )
    retried = calls_to_retry(journal.records, stop)
    exposed = (name for name, call in calls.items() if not machine.cancellation.is_protected(call))
    return Verdict(
        stop,
        tuple(dict.fromkeys([*retried, *exposed])) if raises_cancelled else (),
        _exceptions_among(journal, [name for name in calls if name not in failures.outwaited]),
        failures.is_spent(error),
    )


def _open_to_retry(journal: Journal, calls: Iterable[Call]) -> tuple[str, ...]:
    """One of a step's `failures` is its result, which no retry changes."""
    return tuple(call.name for call in calls if keys.FAILED + call.key not in journal.records)


def _reopened_by_force(journal: Journal, answers: Sequence[Answer]) -> tuple[str, ...]:
    """Returns the failed calls, and the steps that bind the code to an exception of its own.

    Such a step keeps its result. To withdraw it only lets mended code go on.
    """
    failed = dict.fromkeys(call for answer in answers for call in answer.failed)
    actions = (answer.action.name for answer in answers)
    return *_open_to_retry(journal, failed), *filter(journal.standing.acted.__contains__, actions)


def _has_run(answers: Sequence[Answer]) -> str:
    actions = list(dict.fromkeys(repr(answer.action.key) for answer in answers))
    more = len(actions) - _MOST_NAMED
    names = ", ".join(actions[:_MOST_NAMED]) + (f" and {more} more" if more > 0 else "")
    return f"it has run {names} since its failure"


def _left_open(machine: Machine) -> str:
    """Names the tasks that only a retry would take to their cleanups, as after a `gather`."""
    tasks = machine.loop.branches.values()
    lines = dict.fromkeys(filter(None, (guarded_line(frames_of(one.coroutine)) for one in tasks)))
    return "".join(f", and no cleanup has run around {line}" for line in list(lines)[:_MOST_NAMED])


def _would_raise_cancelled(machine: Machine, call: Call) -> bool:
    """An `at_most_once` step that has begun says what is known of it, cancelled or not."""
    has_begun = keys.START + call.key in machine.journal.records
    return not has_begun and not machine.cancellation.is_protected(call)


def _exceptions_among(journal: Journal, names: list[str]) -> tuple[str, ...]:
    """Returns the calls that have raised, with those that this has interrupted."""
    endings = journal.standing.endings
    kinds = {name: type(endings[name].ending) for name in names if name in endings}
    raised = [name for name, kind in kinds.items() if kind in (events.Raised, events.Unknown)]
    interrupted = [name for name, kind in kinds.items() if kind is events.WasInterrupted]
    return (*raised, *interrupted) if raised else ()
