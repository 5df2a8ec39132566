"""Rule 6, for a workflow that has failed: what a retry or a cancellation may withdraw."""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from durable_core import history, keys
from durable_core._failure_report import why_no_retry_helps
from durable_core._kernel.calls import Call
from durable_core._kernel.journal import Journal
from durable_core._kernel.machine.failures import Answer
from durable_core._kernel.machine.machine import Machine
from durable_core.history import _engine_events as events

_UNDONE = "its saga is undone"
_STOPPED_CHILD = "it has cancelled a child since its failure"
_MOST_NAMED = 5  # steps in a refusal


class Verdict(NamedTuple):
    """How a failure stands.

    Attributes:
        for_retry: The calls whose endings a retry withdraws.
        for_cancellation: Those that a cancellation withdraws, or none if none would raise it.
        for_resume: Those that `resume` withdraws: exceptions that not even a wait has followed.
        refusal: Why only a forced retry withdraws anything.
        is_spent: A step has had all its attempts from the worker.
        children: The open calls of children, which may yet fail too.
    """

    for_retry: tuple[str, ...] = ()
    for_cancellation: tuple[str, ...] = ()
    for_resume: tuple[str, ...] = ()
    refusal: str = ""
    is_spent: bool = False
    children: tuple[str, ...] = ()

    @property
    def stop(self) -> events.Stop:
        """What a later pass, a client and the console have to know."""
        return events.Stop(self.for_retry, self.refusal, self.children)


def judge(machine: Machine, error: BaseException) -> Verdict:
    """Returns how the failure of a replay stands."""
    if why_no_retry_helps(error):
        return Verdict(refusal=_UNDONE)
    failures = machine.failures
    journal = machine.journal
    seen = [failure.call for failure in failures.unanswered.values()]
    calls = {call.name: call for call in (*seen, *failures.unseen())}
    open_to_retry = _open_to_retry(journal, calls.values())
    children = [call for call in machine.calls if keys.CHILD + call.key in journal.records]
    names_of_children = tuple(call.name for call in children)
    if answers := failures.answers_to(error):
        forced = (*_reopened_by_force(journal, answers), *open_to_retry)
        return Verdict(
            tuple(dict.fromkeys(forced)), refusal=_has_run(answers), children=names_of_children
        )
    raises_cancelled = any(
        failure.error is not None and _would_raise_cancelled(machine, failure.call)
        for failure in failures.unanswered.values()
    )
    calls.update((call.name, call) for call in children if _has_failed(journal, call))
    for_cancellation = tuple(
        name
        for name, call in calls.items()
        if name in open_to_retry or not machine.cancellation.is_protected(call)
    )
    return Verdict(
        open_to_retry,
        for_cancellation if raises_cancelled else (),
        _exceptions_among(journal, [name for name in calls if name not in failures.outwaited]),
        _STOPPED_CHILD if failures.has_stopped_child else "",
        failures.is_spent(error),
        names_of_children,
    )


def _open_to_retry(journal: Journal, calls: Iterable[Call]) -> tuple[str, ...]:
    return tuple(call.name for call in calls if not _is_result(journal, call))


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


def _has_failed(journal: Journal, child: Call) -> bool:
    """Such a child may have been retried since, so a cancellation has to ask how it stands."""
    end = history.child_end_key(journal.records, child.key) or ""
    return history.child_failure_kind(journal.records.get(end)) == "Failed"


def _is_result(journal: Journal, call: Call) -> bool:
    """One of a step's `failures` is its result, which no retry changes."""
    return keys.FAILED + call.key in journal.records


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
