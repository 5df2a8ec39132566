"""Reads the attempts of steps that have no result: the failed, interrupted and lost ones."""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Literal

from durable_core.contract import Listed, Written
from durable_flow._timeline import lost_workers
from durable_flow._timeline.lost_workers import Loss
from durable_flow._timeline.waits import running_steps
from durable_flow._timeline.wording import error_line, in_words_of_jobs
from durable_flow.runtime._interface.histories import Inspection, Interrupted, Try

_CLOCK_TOLERANCE = timedelta(milliseconds=1)
_REASONS = {
    "shutdown": "interrupted by its worker's shutdown",
    "cancel": "interrupted by the cancellation",
    "budget": "interrupted at the end of its budget",
    "workflow": "interrupted by its workflow",
}


@dataclass(frozen=True, slots=True)
class Attempt:
    """An attempt of a step or a child that has no result.

    Attributes:
        due: The time of the next attempt.
        end: How it ended. A "lost" attempt has no duration, and its `ended` only serves to sort it.
        is_recorded: Whether the engine has recorded a failure, which counts for `retry=`.
        has_start: Whether `began` is known. Otherwise `began` equals `ended`.
        last_seen: About when a lost worker sent its last heartbeat.
    """

    began: datetime
    ended: datetime
    reason: str
    due: datetime | None
    worker: str = ""
    end: Literal["raised", "interrupted", "lost"] = "raised"
    is_recorded: bool = True
    has_start: bool = True
    last_seen: datetime | None = None


def began_of(written: Written) -> datetime:
    """Returns when the work on a record began."""
    return written.at - (written.took or timedelta(0))


class Attempts:
    """The attempts in one history.

    Attributes:
        by_call: The attempts of each call, also from before a retry of the workflow, oldest first.
        other_losses: The lost workers that none of these attempts shows.
    """

    def __init__(self, one: Listed, history: Mapping[str, Written], losses: Sequence[Loss]) -> None:
        self._listed = one
        self._running = {step.name for step in running_steps(one)}
        self._history = history
        self._last_token = max((written.token or 0 for written in history.values()), default=0)
        self._losses = sorted(losses, key=lambda loss: loss.noticed)
        self._noticed = [loss.noticed for loss in self._losses]
        self._shown: set[int] = set()  # the indexes of the losses that an attempt shows
        self._inspection = Inspection({key: written.value for key, written in history.items()})
        # The notes of interrupted attempts with their workers, by step and position of the attempt.
        self._notes = defaultdict[tuple[str, int], list[tuple[Interrupted, str]]](list)
        for key, written in history.items():
            for note in self._inspection.interruptions_in(key):
                self._notes[note.step, note.position].append((note, written.worker))
        events = list(self._inspection.events())
        calls = [event.call for event in events if event.what in ("attempt failed", "reopened")]
        calls += [event.call for event in events if event.what == "attempt began"]
        calls += [step for step, _ in self._notes]
        self.by_call: dict[str, tuple[Attempt, ...]] = {
            call: tuple(self._of_call(call)) for call in dict.fromkeys(calls)
        }
        self.other_losses: list[Loss] = [
            loss for index, loss in enumerate(self._losses) if index not in self._shown
        ]

    def _of_call(self, call: str) -> Iterator[Attempt]:
        for one in self._inspection.call(call).tries():
            if one.begun is None:
                yield from self._without_marker(call, one)
            else:
                yield from self._with_marker(call, one, self._history[one.begun])

    def _without_marker(self, call: str, one: Try) -> Iterator[Attempt]:
        for note, worker in self._notes.get((call, one.position), ()):
            yield _interrupted(note, worker)
        if (failed := self._failed(one)) is None:
            return
        # `--kill-after` has killed the attempt's worker, and the next pass has recorded that.
        if failed.end == "lost":
            failed = self._with_loss(failed, bisect_right(self._noticed, failed.ended) - 1)
        yield failed

    def _with_marker(self, step: str, one: Try, marker: Written) -> Iterator[Attempt]:
        """Yields the attempt of a `count_lost` step that `marker` began, from all its records."""
        failed = self._failed(one)
        if failed is not None and failed.end == "raised":
            yield failed
            return
        notes = [note for note, _ in self._notes.get((step, one.position), ())]
        is_current = one.ended is None
        if is_current and not notes and (self._has_result(step) or self._is_running(step, marker)):
            return
        if failed is None and notes and notes[0].cause == "raised":
            return  # the error is shown as the workflow's last failure
        reason = _REASONS.get(notes[0].cause, "") if notes else lost_workers.REASON
        lost = failed or Attempt(marker.at, marker.at, reason, None, end="lost", is_recorded=False)
        lost = replace(lost, began=marker.at, has_start=True, worker=marker.worker)
        yield lost if notes else self._with_loss(lost, bisect_right(self._noticed, marker.at))

    def _failed(self, one: Try) -> Attempt | None:
        if one.ended is None or one.failure is None:
            return None
        written, failed = self._history[one.ended], one.failure
        reason = in_words_of_jobs(error_line(failed.kind, failed.message))
        attempt = Attempt(began_of(written), written.at, reason, failed.due, written.worker)
        if one.is_lost:
            return replace(attempt, end="lost", has_start=False, worker="")
        return attempt

    def _has_result(self, step: str) -> bool:
        """Returns whether a worker, and not an operator, has recorded the end of a step."""
        call = self._inspection.call(step)
        key = call.result_key or call.declared_failure_key
        return key is not None and self._history[key].token is not None

    def _is_running(self, step: str, marker: Written) -> bool:
        one = self._listed
        if one.last is not None and marker.at > one.last:  # the history is newer than the status
            return True
        if one.moved is None:  # without a catalog, only a later pass shows the loss
            is_of_last_pass = marker.token == self._last_token
            return is_of_last_pass and one.state not in ("finished", "failed")
        is_of_last_pass = marker.at >= one.moved - _CLOCK_TOLERANCE
        return one.state == "running" and (is_of_last_pass or step in self._running)

    def _with_loss(self, attempt: Attempt, index: int) -> Attempt:
        """Merges the lost worker at `index` into an attempt, so that it gets no row of its own."""
        if not 0 <= index < len(self._losses):
            return attempt
        loss = self._losses[index]
        if attempt.is_recorded and loss.noticed > attempt.ended:
            return attempt
        self._shown.add(index)
        if loss.last_seen is not None and attempt.has_start:
            return replace(attempt, last_seen=max(loss.last_seen, attempt.began))
        return replace(attempt, last_seen=loss.last_seen)


def _interrupted(note: Interrupted, worker: str) -> Attempt:
    reason = _REASONS[note.cause]
    return Attempt(note.began, note.ended, reason, None, worker, "interrupted", is_recorded=False)
