"""The worker's half of the turn hook: what jobs, children and the like add to a turn.

The worker imports only this module. It picks the features of a turn as it learns more about the
workflow, and calls each moment of `Feature` on them in that order. So a workflow pays only for the
features that it uses. The other functions here serve where no feature has been picked.

| module | job |
| --- | --- |
| `feature`, `view` | the moments of a turn, and what a feature sees of it |
| `parent` | reports the end of a child |
| `groups` | hands on the idle slots of `run.children` |
| `job_notes` | notes what `withdraw` and `rerun` need |
| `job_link`, `later_calls` | starts `on_failure`, and the next run of a `waiting_key` |
| `entities`, `workers_turn` | runs the line of a key, and commits a request |
| `scheduled_runs` | finds the function of a schedule, and holds back its retried runs |
| `holds` | frees the slots of `run.hold` |
| `closed_limits` | retries without end at a `Limit` of 0 |
"""

from collections.abc import Callable, Coroutine, Mapping
from datetime import timedelta

from durable_core.contract import Durable
from durable_core.keys import CANCEL, PARENT, SCHEDULE, STARTED
from durable_flow.runtime._marks import is_of_closed_limit as is_waived
from durable_flow.runtime.history._child_ids import is_group
from durable_flow.runtime.history._entities import ignores_cancel, role_of, with_cancel_ignored
from durable_flow.runtime.history._handlers import HANDLER_SUFFIX as DERIVED_SUFFIX
from durable_flow.runtime.history._schedules import schedule_name_of
from durable_flow.runtime.worker._features import (
    closed_limits,
    groups,
    holds,
    job_link,
    parent,
    scheduled_runs,
)
from durable_flow.runtime.worker._features.entities import Line, Request, decide_without_load
from durable_flow.runtime.worker._features.feature import Feature
from durable_flow.runtime.worker._features.job_notes import JobNotes
from durable_flow.runtime.worker._features.view import TurnNotes, TurnView
from durable_flow.runtime.worker._settings import WorkerSettings, WorkflowFunction

__all__ = [
    "DERIVED_SUFFIX",
    "OWN_PREFIX",
    "Feature",
    "TurnView",
    "backoff_of_features",
    "chore_of",
    "decide_without_load",
    "function_of_features",
    "is_waived",
    "pick_at_end",
    "pick_by_history",
    "pick_by_name",
    "pick_by_notes",
    "restore_history",
]

OWN_PREFIX = SCHEDULE


# Picking


def pick_by_history(turn: TurnView, records: Mapping[str, object]) -> list[Feature]:
    """Returns the features that take part even if the engine cannot read the loaded records."""
    if PARENT not in records:
        return []
    link = parent.ParentLink(turn, records)
    return [link, groups.Group(turn)] if is_group(turn.workflow) else [link]


def pick_by_notes(turn: TurnView, notes: TurnNotes) -> list[Feature]:
    """Returns the features that may decide in place of a pass."""
    if STARTED not in notes or (role := role_of(notes)) is None:
        return []
    return [Line(turn) if role == "line" else Request(turn)]


def pick_by_name(turn: TurnView, notes: TurnNotes) -> list[Feature]:
    """Returns the features that the id calls for, once no other has replaced the pass.

    Until then the workflow may be an entity's, and only share its name with a job.
    """
    picked: list[Feature] = []
    if (handled := job_link.as_handled(turn.function)) is not None:
        key = turn.workflow.partition("/")[2]
        if handled.failure_handler(turn.store, key) is not None:
            picked.append(job_link.JobLink(turn, notes, handled))
    if (schedule := schedule_name_of(turn.workflow)) is not None:
        picked.append(scheduled_runs.ScheduledRun(turn.store, notes, schedule))
    return picked


def pick_at_end(turn: TurnView, ending: str) -> list[Feature]:
    """Returns the features that depend on how the turn has gone. They come before the others.

    They keep no state, and are picked anew for each decision.
    """
    notes = turn.notes
    picked: list[Feature] = []
    if notes is None or notes.hold_markers or PARENT in notes:
        picked.append(holds.Holds(turn))
    is_disturbed_job = ending != "completed" and job_link.as_handled(turn.function) is not None
    if is_disturbed_job and notes is not None:
        picked.append(JobNotes(turn, notes))
    return picked


# Before a turn has features


def function_of_features[E](
    store: Durable[E], workflow: str, find: Callable[[str], WorkflowFunction[E] | None]
) -> WorkflowFunction[E] | None:
    """Returns the function for an id with `OWN_PREFIX`, or for a name with `DERIVED_SUFFIX`.

    `find` returns the worker's function for another id.
    """
    if workflow.startswith(SCHEDULE):
        return scheduled_runs.function_for(store, find)
    return job_link.handler_for(store, workflow, find)


async def restore_history(turn: TurnView, records: Mapping[str, object]) -> Mapping[str, object]:
    """Returns the loaded records as the turn has to see them."""
    if PARENT not in records and STARTED in records and await parent.restore_link(turn, records):
        records = await turn.store.checkpointer.load(turn.workflow)
    if CANCEL in records and ignores_cancel(records):
        return with_cancel_ignored(records)
    return records


# While a pass runs


def chore_of(turn: TurnView) -> Coroutine[object, object, None] | None:
    """Returns work that should not wait for the end of a running step, if there is any."""
    return holds.free_while_running(turn) if turn.has_ended_holds else None


def backoff_of_features(
    settings: WorkerSettings, failures: int, error: BaseException | None, workflow: str
) -> timedelta | None:
    """Returns a delay in place of the worker's policy, or `None` if that applies.

    A failure that `is_waived` has such a delay, and uses up no attempt.
    """
    in_outage = scheduled_runs.backoff_in_outage(settings, failures, error, workflow)
    return closed_limits.backoff_after(error) if in_outage is None else in_outage
