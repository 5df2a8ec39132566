"""Records a request to `revive`, so that a worker can tell a retry from `cancel` or a crash.

All three lead to a turn of a failed workflow.

[RUN-RETRY-CRASH] A worker that dies before it has recorded anything does not use up a retry, also
    of a child, of a job with a failure handler, or of a step with `count_lost`. That does not hold
    for the store's own `revive`, which leaves no request.

Clauses: [RUN-STEP-LOST-REVIVE]
"""

from collections.abc import Mapping
from contextlib import suppress
from datetime import datetime
from pkgutil import resolve_name
from typing import Literal

from durable_core import keys
from durable_core.contract import Checkpointer, Durable, Failed
from durable_core.engines.stores import can_read, load_at_least
from durable_core.engines.values import is_list
from durable_core.errors import NotParsed
from durable_flow._registered import DELAYS_RETRY
from durable_flow.runtime import history
from durable_flow.runtime._operations.store_calls import send_to_engine
from durable_flow.runtime.history._lost_attempts import unfinished_counted_steps
from durable_flow.runtime.history._revivals import (
    NEEDS_REVIVE,
    last_note_key,
    revivable_children,
    revival_request,
)
from durable_flow.runtime.history.bad_ends import open_bad_end


async def needs_revive(checkpointer: Checkpointer, workflow: str) -> bool:
    """Returns whether a workflow has ever failed with a call that only `revive` runs again."""
    with suppress(NotParsed):  # a client with another codec must not write to this history
        records = await load_at_least(checkpointer, workflow, [NEEDS_REVIVE])
        # Only `True` counts: another codec may decode the record as a different value.
        return records.get(NEEDS_REVIVE) is True
    return False


async def why_needs_revive(
    checkpointer: Checkpointer, workflow: str
) -> Literal["counted", "waited"] | None:
    """Returns why only `revive` runs a workflow's failed call again, or `None`.

    "counted" means a step with `count_lost`, here or in a child. "waited" means any other such
    failure.
    """
    try:
        records = await checkpointer.load(workflow)
    except NotParsed:
        return "counted" if await needs_revive(checkpointer, workflow) else None
    if records.get(NEEDS_REVIVE) is not True:
        return None
    if unfinished_counted_steps(records):
        return "counted"
    for child in revivable_children(records):
        if await why_needs_revive(checkpointer, child) == "counted":
            return "counted"
    return "waited"


def _has_failed_child(records: Mapping[str, object]) -> bool:
    """Returns whether the first end of any child was a failure."""
    return any(
        history.child_failure_kind(records.get(keys.ENDED + child)) == "Failed"
        for child in map(str, history.children(records).values())
    )


async def _does_feature_delay_retry(checkpointer: Checkpointer, workflow: str) -> bool:
    for path in DELAYS_RETRY:
        if await resolve_name(path)(checkpointer, workflow):
            return True
    return False


def _is_failure_kept_after_crash(records: Mapping[str, object]) -> bool:
    """Returns whether a worker would repeat the last failure after a crash, if not revived.

    Each value must have its expected shape, because a client with another codec must not write.
    """
    note = records.get(last_note_key(records))
    has_noted_steps = is_list(note) and bool(note)
    is_reported = history.reported_failure(records) is not None or open_bad_end(records) is not None
    return has_noted_steps or is_reported


async def note_revival(durable: Durable, workflow: str, at: datetime | None = None) -> None:
    """Records a request to retry, if the workflow needs one. Call this before making it due.

    A parent needs the time of its revival, since its child may yet fail at a step with
    `count_lost`. A parent that passes its own revival on to a child gives the time of that revival
    as `at`. [RUN-REVIVED-ONCE]
    """
    if not can_read(durable):
        return
    checkpointer = durable.checkpointer
    records: Mapping[str, object] = {}
    is_needed = False
    with suppress(NotParsed):
        records = await checkpointer.load(workflow)
        is_needed = _is_failure_kept_after_crash(records) or _has_failed_child(records)
    is_needed = is_needed or await needs_revive(checkpointer, workflow)
    is_needed = is_needed or await _does_feature_delay_retry(checkpointer, workflow)
    if is_needed and isinstance(await durable.result(workflow), Failed):
        await send_to_engine(durable, workflow, *revival_request(records, at))
