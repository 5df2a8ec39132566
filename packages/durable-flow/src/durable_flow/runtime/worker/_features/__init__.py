"""Lets features, such as jobs, entities and child workflows, take part in a worker's turns.

The rest of the worker imports only this module. It picks the features of a turn as it learns more
about the workflow, and calls each method of `Feature` on them in that order. So a workflow pays
only for the features that it uses. The other functions here serve where no feature has been picked.

| module | job |
| --- | --- |
| `registration` | how a feature says which turns it takes part in |
| `feature`, `view` | the moments of a turn, and what a feature sees of it |
| `direct_turn` | lets a feature do a workflow's work without a pass |
| `parent` | reports the end of a child |
| `groups` | hands on the idle slots of `run.children` |
"""

from collections.abc import Mapping
from datetime import timedelta
from functools import cache
from pkgutil import resolve_name

from durable_core.keys import CANCEL, PARENT, STARTED
from durable_flow._registered import WITH_WORKER
from durable_flow.runtime._marks import is_of_closed_limit as is_waived
from durable_flow.runtime.history._child_ids import is_group
from durable_flow.runtime.history._kinds import kind_of, load_kinds, with_cancel_ignored
from durable_flow.runtime.worker._endings.decisions import Decision
from durable_flow.runtime.worker._features import groups, parent
from durable_flow.runtime.worker._features.feature import Feature
from durable_flow.runtime.worker._features.registration import Chore, Registration, Route
from durable_flow.runtime.worker._features.view import TurnNotes, TurnView
from durable_flow.runtime.worker._settings import WorkerSettings

__all__ = [
    "Feature",
    "TurnView",
    "backoff_of_features",
    "chores_of",
    "decide_without_load",
    "is_waived",
    "load_registrations",
    "pick_at_end",
    "pick_by_history",
    "pick_by_name",
    "pick_by_notes",
    "restore_history",
    "route_by_prefix",
    "route_by_suffix",
]


@cache
def load_registrations() -> tuple[Registration, ...]:
    """Imports the worker's side of each feature. A worker does that before its first turn."""
    load_kinds()
    return tuple(resolve_name(path) for path in WITH_WORKER)


# Picking the features of a turn


def pick_by_history(turn: TurnView, records: Mapping[str, object]) -> list[Feature]:
    """Returns the features that take part even if the engine cannot read the loaded records."""
    if PARENT not in records:
        return []
    link = parent.ParentLink(turn, records)
    return [link, groups.Group(turn)] if is_group(turn.workflow) else [link]


def pick_by_notes(turn: TurnView, notes: TurnNotes) -> list[Feature]:
    """Returns the features that the records call for. These may replace the pass."""
    return [
        feature
        for one in load_registrations()
        if one.pick_by_notes and (feature := one.pick_by_notes(turn, notes))
    ]


def pick_by_name(turn: TurnView, notes: TurnNotes) -> list[Feature]:
    """Returns the features that the workflow's id calls for, if none has replaced the pass."""
    return [
        feature
        for one in load_registrations()
        if one.pick_by_name and (feature := one.pick_by_name(turn, notes))
    ]


def pick_at_end(turn: TurnView, ending: str) -> list[Feature]:
    """Returns the features that depend on how the turn ends. They act before the others."""
    return [
        feature
        for one in load_registrations()
        if one.pick_at_end and (feature := one.pick_at_end(turn, ending))
    ]


# Before a turn has features


def route_by_prefix(workflow: str) -> Route | None:
    """Returns a feature's lookup of the workflow function, if the id has the feature's prefix."""
    for one in load_registrations():
        if one.route_by_prefix:
            prefix, route = one.route_by_prefix
            if workflow.startswith(prefix):
                return route
    return None


def route_by_suffix(name: str) -> Route | None:
    """Returns a feature's lookup of the workflow function, if the name has its suffix."""
    for one in load_registrations():
        if one.route_by_suffix:
            suffix, route = one.route_by_suffix
            if name.endswith(suffix):
                return route
    return None


async def decide_without_load(turn: TurnView) -> Decision | None:
    """Returns a decision that a feature can make before the records are loaded, if any."""
    for one in load_registrations():
        if one.decide_without_load and (decision := await one.decide_without_load(turn)):
            return decision
    return None


async def restore_history(turn: TurnView, records: Mapping[str, object]) -> Mapping[str, object]:
    """Restores a missing link to the parent, and hides a `cancel` that is to be ignored."""
    if PARENT not in records and STARTED in records and await parent.restore_link(turn, records):
        records = await turn.store.checkpointer.load(turn.workflow)
    if CANCEL in records and kind_of(records).ignores_cancel(records):
        return with_cancel_ignored(records)
    return records


# While a pass runs


def chores_of(turn: TurnView) -> list[Chore]:
    """Returns the features' background work, which the heartbeat starts while a step runs."""
    return [chore for one in load_registrations() if one.chore and (chore := one.chore(turn))]


def backoff_of_features(
    settings: WorkerSettings, failures: int, error: BaseException | None, workflow: str
) -> timedelta | None:
    """Returns a feature's own delay before a retry, or `None` if the worker's policy applies.

    A failure for which `is_waived` is true has such a delay, and uses up no attempt.
    """
    for one in load_registrations():
        if one.backoff and (delay := one.backoff(settings, failures, error, workflow)) is not None:
            return delay
    return None
