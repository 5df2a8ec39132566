"""Reads the recorded details of a failure, and attaches them to its `Failed`. [RUN-DETAILS]"""

from durable_core.contract import Durable, Failed, RecordSearch, offers
from durable_core.engines.failures import (
    details_of,
    with_saga,
    with_undecoded_details,
)
from durable_core.engines.records import as_noted, details_key
from durable_core.engines.stores import load_at_least
from durable_core.errors import NotParsed
from durable_flow.runtime.history._sagas import SIGNS, ending_of_sagas


async def with_noted_details[T](durable: Durable, workflow: str, ended: T) -> T | Failed:
    """Attaches the recorded details to a `Failed`. If there are none, it reads only one key."""
    if not isinstance(ended, Failed) or ended.cancelled or details_of(ended) is not None:
        return ended
    checkpointer = durable.checkpointer
    first = details_key(1)
    try:
        if first in await load_at_least(checkpointer, workflow, [first]):
            return as_noted(await checkpointer.load(workflow), ended)
    except NotParsed:  # Without the workflow's codec, the caller still gets the failure's reason.
        if offers(checkpointer, RecordSearch) and await checkpointer.having(first, [workflow]):
            return with_undecoded_details(ended, workflow)
    return ended


async def with_noted_saga(durable: Durable, workflow: str, failed: Failed) -> Failed:
    """Sets `Failed.saga`. Without a saga, this reads only four keys. [RUN-SAGA-RESULT]"""
    checkpointer = durable.checkpointer
    try:
        excerpt = await load_at_least(checkpointer, workflow, SIGNS)
        if any(sign in excerpt for sign in SIGNS):
            return with_saga(failed, ending_of_sagas(await checkpointer.load(workflow)))
    # Without the workflow's codec, the caller still gets the failure's reason.
    except NotParsed as undecoded:
        return with_saga(failed, undecoded.with_traceback(None))
    return failed
