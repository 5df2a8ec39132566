"""Decides whether output speaks of "jobs" or of "workflows".

A store does not mark jobs. The history of a run that has begun shows which it is, and that holds
for all runs of its name.
"""

from collections.abc import Iterable
from itertools import islice
from typing import Literal

from durable_console._service.reading import queries
from durable_console._service.reading.known_names import known_names
from durable_console._service.status import attempts
from durable_core import NotParsed, Store, keys
from durable_core.contract import Listed
from durable_flow._timeline.status import read_history
from durable_flow._timeline.timeline import Timeline, build_timeline
from durable_flow.jobs._records.handlers import job_name
from durable_flow.runtime.history.reasons import JOB_STEP, split_reason

type Noun = Literal["job", "workflow"]

_MOST_NAMES = 24
_MOST_RUNS = 5  # how many runs of a name are examined
_MOST_RECORDS = 60  # a longer history is not read


async def noun_for(store: Store, workflows: Iterable[Listed]) -> Noun:
    """Returns "job" if some runs are all known to be jobs, and else "workflow"."""
    return await _noun_of_names(store, (queries.body_of(one.workflow) for one in workflows))


async def noun_of_run(store: Store, one: Listed, timeline: Timeline) -> Noun:
    """Returns "job" or "workflow" for one run, from its own records or else from its name."""
    if attempts.is_job(timeline) or timeline.handled:
        return "job"
    return "workflow" if attempts.has_steps(timeline) else await noun_for(store, [one])


async def noun_of_store(store: Store) -> Noun:
    """Returns "job" if the first names of a store are those of jobs, and else "workflow"."""
    return await _noun_of_names(store, (await known_names(store, _MOST_NAMES)).names)


async def _noun_of_names(store: Store, names: Iterable[str]) -> Noun:
    own = (name for name in names if not name.startswith(keys.OWN_WORKFLOWS))
    noun: Noun = "workflow"
    for name in islice(dict.fromkeys(map(job_name, own)), _MOST_NAMES):
        shown = await _noun_of_name(store, name)
        if shown == "workflow":
            return shown
        noun = shown or noun
    return noun


async def _noun_of_name(store: Store, name: str) -> Noun | None:
    """Returns whether a name is a job or a workflow, or `None` if its first runs do not tell."""
    for one in await store.workflows(prefix=f"{name}/", limit=_MOST_RUNS):
        if step := split_reason(one.reason or "")[0]:
            return "job" if step == JOB_STEP else "workflow"
        if one.moved is None or one.records > _MOST_RECORDS:
            continue
        try:
            history = await read_history(store, one.workflow)
        except NotParsed:
            return None
        timeline = build_timeline(one, history, None, one.moved)
        if attempts.is_job(timeline) or timeline.handlers:
            return "job"
        is_complete = one.state == "finished" and not timeline.was_cancelled
        if is_complete or attempts.has_steps(timeline):
            return "workflow"
    return None
