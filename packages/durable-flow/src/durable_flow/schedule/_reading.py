"""Reads a schedule from outside its workflow."""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Literal

from durable_core import Durable, NotParsed
from durable_core.contract import Written
from durable_core.keys import INBOX, INPUT, SCHEDULE
from durable_core.parsing import parsed
from durable_flow.schedule._overlap import Span, find_open_run, joined
from durable_flow.schedule._plan import Backlog, problem_with, runs_to_start
from durable_flow.schedule._records import due_time
from durable_flow.schedule._state import Change, State, unsealed

type Request = Literal["pause", "resume", "trigger", "backfill", "stop"]


async def latest_state[E](store: Durable[E], workflow: str) -> State | None:
    """Returns a schedule's state after the unread changes, or `None` if no state is readable.

    It leaves out the runs that the unread messages ask for.
    """
    try:
        history = await store.checkpointer.history(workflow)
        state = _stored_state(workflow, history)
    except NotParsed:
        return None
    for change, sent in _messages(workflow, history):
        state = _after_change(workflow.removeprefix(SCHEDULE), state, change, sent)
    return state


async def read_schedule[E](
    store: Durable[E], workflow: str
) -> tuple[State | None, tuple[tuple[Request, datetime], ...]]:
    """Returns a schedule's state with its unread messages applied, and their requests.

    The state is `None` if it cannot be read.
    """
    try:
        history = await store.checkpointer.history(workflow)
        stored = _stored_state(workflow, history)
    except NotParsed:
        return None, ()
    if not (messages := list(_messages(workflow, history))):
        return stored, ()
    state = state_with_all_runs(workflow, history, await store.scheduler.now())
    return state, tuple(_requests_in(messages, is_paused=stored.paused))


def _requests_in(
    messages: Iterable[tuple[Change, datetime]], *, is_paused: bool
) -> Iterator[tuple[Request, datetime]]:
    for change, sent in messages:
        if change.stops_backfill:
            yield "stop", sent
        elif change.is_about_runs:
            yield "backfill" if change.trigger is None else "trigger", sent
        elif change.paused not in (None, is_paused):
            is_paused = not is_paused
            yield "pause" if is_paused else "resume", sent


def state_with_all_runs(workflow: str, history: Mapping[str, Written], now: datetime) -> State:
    """Returns the `latest_state`, with the runs queued that the unread messages would start.

    Those are also the runs that were due before a change. Raises: `NotParsed`.
    """
    name = workflow.removeprefix(SCHEDULE)
    state = _stored_state(workflow, history)
    for change, sent in _messages(workflow, history):
        changed = _after_change(name, state, change, sent)
        is_replanned = (changed.plan, changed.paused) != (state.plan, state.paused)
        span = None
        if change.stops_backfill:
            kept = tuple(one for one in state.queued if not one.is_backfill)
            changed = replace(changed, queued=kept)
        elif problem_with(state.plan, sent) is None:
            span = change.span_for(state.plan)
            if is_replanned and not state.paused:
                due = Backlog(state.plan, state.due, state.moment_of_change(name, sent))
                started = runs_to_start(due, now - state.plan.offset(name))
                span = Span(state.plan, started.first, started.until)
        if span is not None and span.runs:
            queued = joined(changed.queued, span.without_input())
            changed = replace(changed, queued=tuple(queued))
        state = changed
    return state


async def state_to_resume[E](store: Durable[E], workflow: str, former: State) -> State:
    """Returns a state that was seen earlier, with the run that the schedule has started since."""
    name = workflow.removeprefix(SCHEDULE)
    now = await store.scheduler.now()
    settled = min(former.due - timedelta.resolution, now)
    last = former.last
    if former.plan.overlap != "allow":
        since = min([settled, *(span.first for span in former.queued)])
        found = await find_open_run(store, name, now, since=since)
        if found is not None and (last is None or last.workflow != found.workflow):
            last = found
            # Move past the open run's time, or that run would be due again, and cancel itself.
            settled = max(settled, due_time(name, found.workflow) or settled)
    return replace(former, last=last).due_after(settled)


def _stored_state(workflow: str, history: Mapping[str, Written]) -> State:
    stored = history[INPUT].value if INPUT in history else None
    return parsed(workflow, INPUT, State, unsealed(stored))


def _messages(workflow: str, history: Mapping[str, Written]) -> Iterator[tuple[Change, datetime]]:
    """Yields the unread messages, each with the moment of sending."""
    for key, written in history.items():
        if key.startswith(INBOX):
            with suppress(NotParsed):  # the schedule itself ignores an unreadable message too
                yield parsed(workflow, key, Change, written.value).as_meant(), written.at


def _after_change(name: str, state: State, change: Change, sent: datetime) -> State:
    """Returns the state that a schedule will have after reading a message."""
    if change.retry is not None:
        return state.with_retry(change.retry)
    changed = state.changed_by(change)
    if problem_with(changed.plan, sent) is not None:
        return state
    if changed != state:
        changed = changed.due_after(state.moment_of_change(name, sent))
    return replace(changed, notice="") if state.is_notice_ended_by(change) else changed
