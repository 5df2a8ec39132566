"""Shows a job by its attempts, and without the step and the passes that implement them."""

from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime

from durable_flow._timeline import lost_workers
from durable_flow._timeline.attempts import Attempt
from durable_flow._timeline.timeline import OF_ENGINE, Row, Timeline, lost_attempts_of_job
from durable_flow._timeline.wording import in_words_of_jobs
from durable_flow.runtime._interface.histories import trace_without_step
from durable_flow.runtime.history.reasons import JOB_STEP

_NO_CALLS = {*OF_ENGINE, "running", "last failure", lost_workers.ROW}
_NEVER = datetime.max.replace(tzinfo=UTC)


def has_steps(timeline: Timeline) -> bool:
    """Returns whether a workflow is known not to be a job."""
    of_job = *_NO_CALLS, timeline.job_step, _checkpoint_row(timeline)
    return any(row.name not in of_job for row in timeline.rows)


def _checkpoint_row(timeline: Timeline) -> str:
    return f"{timeline.job_step}: checkpoint"


def is_job(timeline: Timeline) -> bool:
    """Returns whether the only call of a workflow is the step of a job or its `on_failure`."""
    return not has_steps(timeline) and any(row.name == timeline.job_step for row in timeline.rows)


def has_attempts(timeline: Timeline) -> bool:
    """Returns whether a workflow is a job, or may be one whose attempts were all lost."""
    is_lost = any(row.kind == "lost" for row in timeline.rows)
    return is_job(timeline) or (is_lost and not has_steps(timeline))


def by_attempts(timeline: Timeline) -> Timeline:
    """Returns the timeline of a job with a row for each attempt, and any other one as it is."""
    if not has_attempts(timeline):
        return timeline
    steps = [row for row in timeline.rows if row.name in (timeline.job_step, "running")]
    lost = lost_attempts_of_job(timeline)
    # Compare by identity, because a row may hold an unhashable value.
    own = set(map(id, steps + lost))
    others = [
        replace(row, name="checkpoint") if row.name == _checkpoint_row(timeline) else row
        for row in timeline.rows
        if id(row) not in own
    ]
    attempts = [
        replace(row, name=f"attempt {number}")
        for number, row in enumerate(_attempt_rows(steps, lost), 1)
    ]
    # With only lost attempts, the row of the last failure comes after them, as their consequence.
    if not is_job(timeline):
        return replace(timeline, rows=(*attempts, *others), passes=())
    return replace(timeline, rows=(*others, *attempts), passes=(), failed_step="")


def _row_of(attempt: Attempt) -> Row:
    began = attempt.began if attempt.has_start else None
    return Row("", "step", began, attempt.ended, has_failed=True, attempts=(attempt,))


def _attempt_rows(rows: list[Row], lost: list[Row]) -> Iterator[Row]:
    failed = [attempt for row in rows for attempt in row.attempts]
    ended = list(map(_row_of, failed))
    yield from sorted(lost + ended, key=lambda row: row.ended or _NEVER)
    # The latest attempt has finished, is running, waits for a limit, or has failed without a
    # record.
    latest = [row for row in rows if row.written is not None or not row.attempts]
    if latest:
        yield replace(latest[-1], attempts=())
    elif failed and rows[0].due is not None:
        yield Row("", "sleep", failed[-1].ended, due=rows[0].due)


def own_trace(trace: str) -> str:
    """Returns a traceback without the `StepFailed` that has ended a job."""
    return in_words_of_jobs(trace_without_step(trace, JOB_STEP))


def without_pending_retries(timeline: Timeline) -> Timeline:
    """Ends each step that was between two attempts when its run has ended or failed."""
    return replace(timeline, rows=tuple(map(_ended_at_last_attempt, timeline.rows)))


def _ended_at_last_attempt(row: Row) -> Row:
    if row.kind != "step" or row.ended is not None or row.due is None or not row.attempts:
        return row
    last = row.attempts[-1]
    return replace(row, due=None, ended=last.ended, has_failed=last.is_recorded)
