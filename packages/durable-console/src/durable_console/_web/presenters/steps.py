"""The chart of a run's steps, or of a job's attempts. Positions are in percent of its width."""

from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime
from functools import cached_property
from typing import ClassVar, Literal, NamedTuple

from markupsafe import Markup

from durable_console._service.run_view import RunView
from durable_console._service.status import attempts
from durable_console._service.text.formatting import distance, exact, length
from durable_console._web.axis import Axis
from durable_console._web.pages import Alike, Bar, drawn, visible, worker_names
from durable_console._web.presenters.inline import ago, clipped, span
from durable_flow._timeline.timeline import PassSeen, Row
from durable_flow.fork._fork import fork_points, may_need_force

_NARROWEST_BAR = 1.0  # a narrower bar is drawn as a dot
_NARROWEST_PASS = 0.5


class Shape(NamedTuple):
    """Something that is drawn in a row."""

    kind: Literal["bar", "dot", "wait"]
    left: float
    right: float
    is_bad: bool = False

    @property
    def width(self) -> float:
        """The distance between its ends."""
        return round(self.right - self.left, 2)


class StepChart:
    """The axis and the rows. `omitted` counts the steps that a browser could not draw."""

    def __init__(self, view: RunView, may_change: bool) -> None:
        timeline = attempts.by_attempts(view.timeline)
        has_ended = view.listed.state in ("finished", "failed")
        self.view = view
        self.is_job = attempts.is_job(view.timeline)
        self.axis = Axis(view.timeline, view.now, has_ended=has_ended)
        self.workers = worker_names(view.timeline, self.axis)
        self.passes = timeline.passes
        rows, self.omitted = drawn(timeline, self.axis)
        self.rows = [
            GroupRow(row) if isinstance(row, Alike) else StepRow(row, self) for row in rows
        ]
        is_in_saga = timeline.undoings or view.recovery.owed_undos or view.point_of_no_return
        self.may_fork = may_change and not is_in_saga and view.request is None

    @property
    def title(self) -> str:
        """The chart's heading: "Steps" for a workflow, or "Attempts" for a job."""
        timeline = self.view.timeline
        return "Steps" if attempts.has_steps(timeline) and not timeline.handled else "Attempts"

    def end_of(self, seen: PassSeen) -> float:
        """Returns where the line of a pass ends, so that even the shortest can be seen."""
        return round(max(self.axis.at(seen.ended), self.axis.at(seen.began) + _NARROWEST_PASS), 2)

    @cached_property
    def fork_steps(self) -> set[str]:
        """The steps at which a fork is offered, because it would not be refused."""
        if not self.may_fork:
            return set()
        steps = [row.step for row in self.rows if isinstance(row, StepRow) and row.is_recorded_step]
        return fork_points(self.view.workflow, self.view.history, steps)

    @cached_property
    def offers_forced_fork(self) -> bool:
        """Whether the form of a fork has a box to force it."""
        return may_need_force(self.view.history)

    @cached_property
    def fork_notes(self) -> Markup:
        """What to know before a fork."""
        view = self.view
        if self.is_job:
            effect, deletion = "This job is not changed.", "Delete it"
        else:
            effect = "Copies what was recorded before this step. This workflow is not changed."
            deletion = (
                "Do not fork inside a saga: cancel the workflow, and start a new run. "
                "Outside a saga, delete it"
            )
        notes = [effect, "The fork has new idempotency keys."]
        if not view.is_finished:
            notes.append(f"{deletion} if the fork replaces it, or both may run.")
        if view.timeline.children:
            notes.append("Later children run again from their first step, even a payment.")
        if view.timeline.parent:
            notes.append("Its parent does not see the fork.")
        if view.is_numbered:
            notes.append("start_next does not see the fork, and may start a run beside it.")
        if view.listed.other_queue:
            in_queue = Markup('The fork runs in the queue <bdi class="id">{}</bdi>.')
            notes.append(in_queue.format(visible(view.own_queue)))
        return Markup(" ").join(notes)


@dataclass(frozen=True, slots=True)
class GroupRow:
    """Many steps with similar names."""

    is_group: ClassVar[bool] = True
    alike: Alike

    @property
    def bars(self) -> list[Bar]:
        """A histogram of when the grouped steps ended."""
        return [
            Bar(x, round(100 - height, 1), height, is_bad=False) for x, height in self.alike.density
        ]


@dataclass(frozen=True, slots=True)
class StepRow:
    """One call or attempt."""

    is_group: ClassVar[bool] = False
    row: Row
    chart: StepChart

    @property
    def style(self) -> str:
        """Its CSS classes."""
        failed = " failed" if self.row.has_failed else ""
        unended = " open" if self.row.ended is None else ""
        return f"{self.row.kind}{failed}{unended}"

    @property
    def label(self) -> Markup:
        """Its name, with room for the number of attempts."""
        return clipped(self.row.name, 24 if self.row.attempts else 28)

    @property
    def attempt_count(self) -> int:
        """How many attempts the step had, or 0 if the number is not to be shown."""
        if self.chart.is_job or not self.row.attempts:
            return 0
        return len(self.row.attempts) + (1 if self.row.written and not self.row.is_supplied else 0)

    def shapes(self) -> Iterator[Shape]:
        """Yields its failed attempts, and then its work or its wait."""
        row, view, place = self.row, self.chart.view, self.chart.axis.at
        for attempt in row.attempts:
            ended = attempt.began if attempt.end == "lost" else attempt.ended
            yield self._bar(attempt.began, ended, is_bad=True)
        if row.kind == "work" and row.began:
            yield self._bar(row.began, view.now)
        elif row.kind == "step" and row.written and row.began and row.ended:
            yield self._bar(row.began, row.ended)
        elif row.kind != "step" or not row.attempts:
            if row.began or row.ended is None:
                began = row.began or view.listed.moved or view.now
                yield Shape("wait", place(began), place(row.ended or row.due or view.now))
            if row.ended:
                yield Shape("dot", place(row.ended), place(row.ended))

    def _bar(self, began: datetime, ended: datetime, *, is_bad: bool = False) -> Shape:
        bar = Shape("bar", self.chart.axis.at(began), self.chart.axis.at(ended), is_bad)
        return bar._replace(kind="dot") if bar.width < _NARROWEST_BAR else bar

    @property
    def summary(self) -> str:
        """How long it took, or else what became of it."""
        row, now = self.row, self.chart.view.now
        if row.kind == "work" and row.began:
            return f"{distance(now - row.began)} so far"
        if row.kind == "limit":
            return "limited"
        if row.kind == "failure":
            return ago(row.ended, now)
        if row.kind == "lost":
            return span("alarm-text", "worker lost")
        if row.ended is None:
            return ago(row.due, now) or "open"
        return _ending(row)

    @property
    def times(self) -> str:
        """When exactly it began and ended, and on which worker."""
        row = self.row
        moments = [f"began {exact(row.began)}"] if row.began else []
        if row.ended and not row.is_lost:
            moments.append(f"ended {exact(row.ended)}")
        elif row.due:
            moments.append(f"until {exact(row.due)}")
        worker = f", on {row.written.worker}" if row.written and row.written.worker else ""
        return ", ".join(moments) + worker

    @property
    def other_run(self) -> str:
        """The id of the run whose end it waits for, if any."""
        return self.row.child or self.row.awaited

    @property
    def has_value(self) -> bool:
        """Whether to show its record. The result of a job has a section of its own."""
        if self.chart.is_job and self.row.name != "checkpoint":
            return False
        return self.row.written is not None and self.row.kind in ("step", "answer", "child")

    @property
    def has_details(self) -> bool:
        """Whether it has failed with details."""
        return self.row.name in self.chart.view.timeline.call_details

    @property
    def is_recorded_step(self) -> bool:
        """Whether it is a step with a record."""
        return self.row.written is not None and self.row.kind == "step"

    @property
    def step(self) -> str:
        """The name of its call, which all attempts of a job share."""
        return self.chart.view.timeline.job_step if self.chart.is_job else self.row.name

    @property
    def fork_step(self) -> str | None:
        """The step at which to offer a fork, if any."""
        return self.step if self.is_recorded_step and self.step in self.chart.fork_steps else None


def _ending(row: Row) -> str:
    if row.is_lost:
        return span("alarm-text", "lost")
    if row.is_cut_off:
        return span("alarm-text", "interrupted")
    if row.is_supplied:
        return "supplied"
    if row.is_default:
        return "no answer"
    if row.timed_out:
        return "timed out"
    if row.is_cancelled:
        return "cancelled"
    if row.took is not None:
        return length(row.took)
    return "arrived" if row.kind == "answer" else ""
