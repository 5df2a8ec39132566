"""The page of one run."""

from collections.abc import Iterator

from markupsafe import Markup, escape

from durable_console._service.reading import queries
from durable_console._service.run_view import EntityView, RunView
from durable_console._service.status import activity, attempts
from durable_console._service.status.left_out import missing_undos
from durable_console._service.text.formatting import as_text
from durable_console._web.pages import breakable, facts, page_of_name
from durable_console._web.presenters.advice import AdviceBox
from durable_console._web.presenters.family import Family
from durable_console._web.presenters.inline import ago, badge, clipped, link, span
from durable_console._web.presenters.phrases import awaits, running
from durable_console._web.presenters.shortlist import Shortlist
from durable_console._web.presenters.steps import StepChart
from durable_core.contract import Listed, Written
from durable_flow._timeline.waits import overdue_steps, snoozes_until
from durable_flow._timeline.wording import error_first
from durable_flow.entities._records.forms import has_failed_before_work
from durable_flow.entities._records.seen import ThenCall, TimedMessage

_MOST_HANDLERS = 5
_MOST_MESSAGES = 20
_MOST_TIMERS = 10
_MOST_CALLS = 20


class WorkflowPage:
    """The page of one run. `may_change` says that this console can retry and delete this run."""

    def __init__(self, view: RunView, may_write: bool, may_change: bool) -> None:
        self.view = view
        self.may_change = may_change
        self.timeline = attempts.by_attempts(view.timeline)
        self.has_steps = attempts.has_steps(view.timeline)
        self.handlers = view.timeline.handlers[-_MOST_HANDLERS:]
        self.messages = view.timeline.messages[-_MOST_MESSAGES:]
        self.facts = facts(
            view.listed,
            view.timeline,
            is_job=view.noun == "job",
            now=view.now,
            request=view.request,
        )
        self.chart = StepChart(view, may_change)
        self.advice = AdviceBox(view, may_write, may_change)

    @property
    def title(self) -> Markup:
        """Its id, in which the name links to the other runs."""
        name, slash, key = self.view.workflow.partition("/")
        shown = breakable(name)
        if not slash:
            return shown
        if name:
            shown = Markup('<a href="{}">{}</a>').format(page_of_name(name), shown)
        return Markup("{}/<wbr>{}").format(shown, breakable(key))

    @property
    def lead(self) -> Markup:
        """The line under the title: its state, what it does, and what has happened to it."""
        if self.view.entity is not None:
            return self._lead_of_entity(self.view.entity)
        state = self.view.remarks.state_of(self.view.workflow, self.view.listed.state)
        status = badge("cancelled" if self.timeline.was_cancelled else state) + self._activity()
        return Markup("; ").join([status, *self._events()])

    def _lead_of_entity(self, entity: EntityView) -> Markup:
        style = "alarm-text" if entity.condition == "held up" else ""
        lead = escape("Entity, ") + span(style, entity.condition)
        if entity.is_line_delayed:
            return lead + ": " + badge(self.view.listed.state) + self._activity()
        return lead

    def _activity(self) -> Markup:
        """Returns the text that follows the state's badge, such as ", attempt 3 in 5 min"."""
        one, now = self.view.listed, self.view.now
        is_cancelling = one.workflow in self.view.remarks.cancelling
        is_held = one.workflow in self.view.remarks.held
        if one.state == "running":
            separator = escape(", " if is_cancelling else ", running " if is_held else " ")
            return separator + running(one, now, is_cancelling=is_cancelling)
        if one.state == "finished" and self.timeline.outcome:
            reason = self._reason_to_cancel() if self.timeline.was_cancelled else ""
            return escape(" ") + ago(self.timeline.outcome.at, now) + reason
        if one.state == "failed":
            return escape(" ") + ago(one.failed_at, now)
        if one.state == "retrying":
            attempt = "next attempt" if one.attempt == 1 else f"attempt {one.attempt}"
            return escape(f", {attempt} ") + ago(one.due, now)
        if one.state == "due":
            return escape(", due " if is_cancelling or is_held else " ") + ago(one.due, now)
        if snoozes_until(one):
            return escape(": ") + awaits(one, now)
        also_waits = one.state == "sleeping" and (
            queries.awaited(one) or activity.limited_step(one)
        )
        return escape(", waits " if also_waits else " ") + awaits(one, now, self.timeline.awaited)

    def _events(self) -> Iterator[str]:
        if request := self.view.cancellation_request:
            when = ago(request.at, self.view.now)
            yield "cancellation requested " + when + self._reason_to_cancel()
        if note := activity.crash_note(self.view.listed):
            yield span("alarm-text", note)
        elif self.timeline.crashes:
            yield f"earlier, its worker crashed or stalled {self.timeline.crashes} times in a row"
        if interrupted := sum(seen.was_cut for seen in self.timeline.passes):
            causes = span("dim", f"({activity.INTERRUPTED_BY})")
            yield f"{activity.interruption_note(interrupted)} " + causes
        if since := self.timeline.snoozing_since:
            yield "first snoozed " + ago(since, self.view.now)
        if self.timeline.parent:
            yield "started by " + link(self.timeline.parent)
        if (of_entity := self.view.request) is not None:
            which = "a skipped request" if of_entity.skipped is not None else "a request"
            yield f"{which} of the entity " + link(of_entity.line)
            if of_entity.is_cancel_ignored:
                yield "it has ignored a plain cancel"

    def _reason_to_cancel(self) -> Markup:
        request = self.timeline.cancelled
        if request is None or not request.value:
            return Markup()
        return escape(": ") + clipped(as_text(request.value, lines=True), 200)

    @property
    def cancelled_without_steps(self) -> str:
        """A sentence for a cancelled run that has no step.

        It may have failed before, but the store drops the last failure when a run ends.
        """
        records = {key: written.value for key, written in self.view.history.items()}
        if has_failed_before_work(records):
            return "It had failed before its first step, and was then skipped."
        return "It was cancelled, and no step is recorded. It may have run or failed before that."

    @property
    def missing_undos(self) -> list[str]:
        """The undos that were given up or left out."""
        return missing_undos({key: written.value for key, written in self.view.history.items()})

    @property
    def overdue_advice(self) -> str:
        """What to do about a step that is past its timeout, if there is one."""
        return activity.OVERDUE_ADVICE if overdue_steps(self.view.listed) else ""

    @property
    def failed_step(self) -> str:
        """The step that has failed, unless the heading of the failure names it."""
        failure = self.view.shown_failure
        if failure is None or error_first(failure.reason) != failure.reason:
            return ""
        return self.timeline.failed_step

    @property
    def trace(self) -> str:
        """The traceback of its failure, if there is one."""
        failure = self.view.shown_failure
        return "" if failure is None else attempts.own_trace(failure.trace)

    @property
    def is_trace_open(self) -> bool:
        """Whether the traceback is shown without a click."""
        return self.view.listed.state == "failed" and not self.view.is_failure_past

    @property
    def queue(self) -> str:
        """Its queue, as far as that is known."""
        return self.view.listed.other_queue or (
            "" if self.view.is_finished else self.view.own_queue
        )

    @property
    def family(self) -> Family | None:
        """Its descendants, if it has any."""
        found = self.view.descendants
        return None if found is None else Family(found.tree, found.remarks)

    @property
    def input(self) -> Written | None:
        """Its input, unless it was started without one."""
        written = self.timeline.input
        return None if written is None or written.value is None else written

    @property
    def has_values(self) -> bool:
        """Whether there is an input, a context or a result to show."""
        return bool(self.input or self.timeline.context or self.view.result or self.view.request)

    @property
    def open_request(self) -> Listed | None:
        """The request for which an entity's key waits."""
        return None if self.view.entity is None else self.view.entity.request

    @property
    def refusal(self) -> str | None:
        """The reason, if it is a request that has refused its message."""
        return None if self.view.request is None else self.view.request.refused

    @property
    def timers(self) -> Shortlist[TimedMessage]:
        """The next timers of an entity's key."""
        entity = self.view.entity
        return Shortlist(entity.line.timers if entity else (), _MOST_TIMERS)

    @property
    def backlog(self) -> Shortlist[TimedMessage]:
        """The next messages of an entity's key."""
        if (entity := self.view.entity) is None:
            return Shortlist((), 0)
        return Shortlist(entity.line.next_messages, _MOST_MESSAGES, entity.line.backlog)

    @property
    def then_calls(self) -> Shortlist[ThenCall]:
        """The calls of `then` of a request, or those that a key has yet to make."""
        if (entity := self.view.entity) is not None:
            return Shortlist(entity.line.owed_calls, _MOST_CALLS)
        return Shortlist(self.view.request.then if self.view.request else (), _MOST_CALLS)

    @property
    def descendants_to_delete(self) -> str:
        """What to call the descendants that a deletion may keep or delete, or ""."""
        if self.view.entity is not None:
            return "any children of its requests"
        if self.view.timeline.children:
            return "its descendants"
        return (
            "any children of its earlier iterations" if self.view.may_have_former_children else ""
        )

    @property
    def may_end_snooze(self) -> bool:
        """Whether to offer "Run now"."""
        return self.may_change and snoozes_until(self.view.listed) is not None

    @property
    def is_cancellable(self) -> bool:
        """Whether to offer "Cancel". For a failed run, this console must be able to wake it."""
        if self.view.is_of_entity:  # for an entity, the advice offers to skip a request instead
            return False
        if self.view.listed.state == "failed":
            return self.may_change
        return not (self.view.is_finished or self.timeline.cancelled)
