"""What `revive` and `delete` do for schedules. `durable_flow._registered` names these functions."""

from contextlib import suppress

from durable_core import keys
from durable_core.contract import Checkpointer, Durable
from durable_core.engines.stores import load_at_least
from durable_core.engines.values import is_dict
from durable_core.errors import NotParsed
from durable_flow.schedule._records import memo_id, schedule_name_of


async def has_schedule(checkpointer: Checkpointer, workflow: str) -> bool:
    """Returns whether a workflow is a run of an existing schedule, which may delay its retry."""
    if (name := schedule_name_of(workflow)) is None:
        return False
    # A client with another codec cannot read the schedule, and must not write to its history.
    with suppress(NotParsed):
        records = await load_at_least(checkpointer, keys.SCHEDULE + name, [keys.INPUT])
        return is_dict(records.get(keys.INPUT))
    return False


async def delete_memo(store: Durable, schedule: str) -> None:
    """Deletes the state that a cancelled schedule has kept, so that it begins anew."""
    await store.delete(memo_id(schedule))
