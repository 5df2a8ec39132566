"""The worker's half of the turn hook: what features and children add to a turn.

The worker imports only this module. It picks the features of a turn as it learns more about the
workflow, and calls each moment of `Feature` on them in that order. So a workflow pays only for the
features that it uses. The other functions here serve where no feature has been picked.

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


# Picking


def pick_by_history(turn: TurnView, records: Mapping[str, object]) -> list[Feature]:
    """Returns the features that take part even if the engine cannot read the loaded records."""
    if PARENT not in records:
        return []
    link = parent.ParentLink(turn, records)
    return [link, groups.Group(turn)] if is_group(turn.workflow) else [link]


def pick_by_notes(turn: TurnView, notes: TurnNotes) -> list[Feature]:
    """Returns the features that may decide in place of a pass."""
    return [
        feature
        for one in load_registrations()
        if one.pick_by_notes and (feature := one.pick_by_notes(turn, notes))
    ]


def pick_by_name(turn: TurnView, notes: TurnNotes) -> list[Feature]:
    """Returns the features that the id calls for, once no other has replaced the pass."""
    return [
        feature
        for one in load_registrations()
        if one.pick_by_name and (feature := one.pick_by_name(turn, notes))
    ]


def pick_at_end(turn: TurnView, ending: str) -> list[Feature]:
    """Returns the features that depend on how the turn has gone. They come before the others."""
    return [
        feature
        for one in load_registrations()
        if one.pick_at_end and (feature := one.pick_at_end(turn, ending))
    ]


# Before a turn has features


def route_by_prefix(workflow: str) -> Route | None:
    """Returns what finds the function for an id that belongs to a feature."""
    for one in load_registrations():
        if one.route_by_prefix:
            prefix, route = one.route_by_prefix
            if workflow.startswith(prefix):
                return route
    return None


def route_by_suffix(name: str) -> Route | None:
    """Returns what finds the function for a name that a feature has derived from another."""
    for one in load_registrations():
        if one.route_by_suffix:
            suffix, route = one.route_by_suffix
            if name.endswith(suffix):
                return route
    return None


async def decide_without_load(turn: TurnView) -> Decision | None:
    """Returns the decision of a feature that needs no records for it, if there is one."""
    for one in load_registrations():
        if one.decide_without_load and (decision := await one.decide_without_load(turn)):
            return decision
    return None


async def restore_history(turn: TurnView, records: Mapping[str, object]) -> Mapping[str, object]:
    """Returns the loaded records as the turn has to see them."""
    if PARENT not in records and STARTED in records and await parent.restore_link(turn, records):
        records = await turn.store.checkpointer.load(turn.workflow)
    if CANCEL in records and kind_of(records).ignores_cancel(records):
        return with_cancel_ignored(records)
    return records


# While a pass runs


def chores_of(turn: TurnView) -> list[Chore]:
    """Returns the work that should not wait for the end of a running step."""
    return [chore for one in load_registrations() if one.chore and (chore := one.chore(turn))]


def backoff_of_features(
    settings: WorkerSettings, failures: int, error: BaseException | None, workflow: str
) -> timedelta | None:
    """Returns a delay in place of the worker's policy, or `None` if that applies.

    A failure that `is_waived` has such a delay, and uses up no attempt.
    """
    for one in load_registrations():
        if one.backoff and (delay := one.backoff(settings, failures, error, workflow)) is not None:
            return delay
    return None
