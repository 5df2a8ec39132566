"""Rule 6, for a workflow that has failed: what a retry or a cancellation may withdraw."""

from typing import NamedTuple

from durable_core import keys
from durable_core._kernel.calls import Call
from durable_core._kernel.journal import Journal
from durable_core._kernel.machine.machine import Machine
from durable_core.history import _engine_events as events

_ACTED = "it has run {action!r} since it saw its failure, so start a new run"
_STOPPED_CHILD = "it has cancelled a child since it saw its failure, so start a new run"


class Verdict(NamedTuple):
    """How a failure stands.

    Attributes:
        for_retry: The calls whose endings a retry withdraws.
        for_cancellation: Those that a cancellation withdraws, or none if none would raise it.
        for_resume: Those that `resume` withdraws: exceptions that not even a wait has followed.
        refusal: Why a retry may withdraw nothing.
        is_spent: A step has had all its attempts from the worker.
    """

    for_retry: tuple[str, ...] = ()
    for_cancellation: tuple[str, ...] = ()
    for_resume: tuple[str, ...] = ()
    refusal: str = ""
    is_spent: bool = False


def judge(machine: Machine, error: BaseException) -> Verdict:
    """Returns how the failure of a replay stands."""
    failures = machine.failures
    journal = machine.journal
    if (action := failures.first_action_on(error)) is not None:
        return Verdict(refusal=_ACTED.format(action=action))
    seen = [failure.call for failure in failures.unanswered.values()]
    calls = {call.name: call for call in (*seen, *failures.unseen())}
    open_to_retry = tuple(name for name, call in calls.items() if not _is_result(journal, call))
    raises_cancelled = any(
        failure.error is not None and _would_raise_cancelled(machine, failure.call)
        for failure in failures.unanswered.values()
    )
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
    )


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
