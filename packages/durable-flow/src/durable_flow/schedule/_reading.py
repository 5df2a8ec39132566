"""Reads a schedule from outside its workflow."""

from contextlib import suppress
from datetime import datetime

from durable_core import Durable, NotParsed
from durable_core.contract import E
from durable_core.keys import INBOX, INPUT, SCHEDULE
from durable_core.parsing import parsed
from durable_flow.schedule._plan import problem_with
from durable_flow.schedule._state import Change, State, unsealed


async def latest_state(store: Durable[E], workflow: str) -> State | None:
    """Returns a schedule's state after the unread changes, or `None` if no state is readable."""
    state, _ = await read_schedule(store, workflow)
    return state


async def read_schedule(store: Durable[E], workflow: str) -> tuple[State | None, list[Change]]:
    """Returns the `latest_state`, and the unread messages about runs, which that leaves out."""
    try:
        history = await store.checkpointer.history(workflow)
        stored = history[INPUT].value if INPUT in history else None
        state = parsed(workflow, INPUT, State, unsealed(stored))
    except NotParsed:
        return None, []
    unread: list[Change] = []
    for key, written in history.items():
        if key.startswith(INBOX):
            with suppress(NotParsed):  # the schedule ignores it too
                change = parsed(workflow, key, Change, written.value).as_meant()
                state = _after_change(workflow.removeprefix(SCHEDULE), state, change, written.at)
                if change.is_about_runs:
                    unread.append(change)
    return state, unread


def _after_change(name: str, state: State, change: Change, sent: datetime) -> State:
    """Returns the state that a schedule will have after reading a message."""
    if change.retry is not None:
        return state.with_retry(change.retry)
    changed = state.changed_by(change)
    if changed == state or problem_with(changed.plan, sent) is not None:
        return state
    return changed.due_after(state.moment_of_change(name, sent))
