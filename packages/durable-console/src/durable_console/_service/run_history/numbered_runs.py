"""Recognizes the keys, runs and counters of `start_next`.

The imports of flow's workflows are lazy, because the CLI starts faster without them.
"""

from durable_console._service.reading.queries import body_of
from durable_core import NotParsed, Store
from durable_core.contract import Streams, offers
lazy from durable_flow.workflows._counter import Counter
lazy from durable_flow.workflows._numbered import NumberedRuns, counter_of_run
lazy from durable_flow.workflows._numbered_ids import counted_by, counter_id


async def is_counter(store: Store, workflow: str) -> bool:
    """Returns whether an id is that of a counter in the store."""
    fixed = counted_by(workflow)
    if fixed is None or not offers(store.checkpointer, Streams):
        return False
    try:
        return await Counter(store, fixed).read() is not None
    except NotParsed, ValueError:  # another codec has written it, or the id is too long
        return False


async def is_numbered(store: Store, workflow: str) -> bool:
    """Returns whether a workflow is a run of `start_next`. A plain key may end in "#12" too."""
    return await is_counter(store, counter_of_run(workflow) or "")


async def current_run(store: Store, workflow: str) -> str | None:
    """Returns the id of the last run that `start_next` has started for an id, if any."""
    if not await is_counter(store, counter_id(workflow)):
        return None
    current = f"{body_of(workflow)}/{await NumberedRuns(store, workflow, 'current').current()}"
    return None if current == workflow else current
