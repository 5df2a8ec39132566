"""Keeps a repeated start from using up the attempts of a failing workflow.

[RUN-START-REPEAT] On a `Starter`, a repeated start does not end a backoff. On another store it has
    to wake the workflow, because the first start may have lost its wakeup. There it is an arrival,
    as in RUN-WORK-ARRIVAL.
"""

from collections.abc import Sequence
from contextlib import suppress
from datetime import timedelta

from durable_core import keys
from durable_core.contract import (
    Catalog,
    Checkpointer,
    Client,
    ExistenceCheck,
    JoinedReader,
    RecordSearch,
    Starter,
    offers,
)
from durable_core.engines.stores import can_read, can_schedule, load_at_least, prefers
from durable_flow.runtime.client._manage import status
from durable_flow.runtime.history._backoffs import REPEATED, backoff_key
from durable_flow.runtime.history._records import has_begun_again
from durable_flow.runtime.history.starts import start_note

_ALL = 2**31 - 1  # a count of records that stands for all of them


async def must_move_ahead(client: Client, workflow: str, ahead: timedelta) -> bool:
    """Returns whether a start with `ahead` must also move an existing workflow forward.

    `start_many` leaves a workflow that is already queued where it is. [STA-ONCE]
    """
    if not offers(client, Starter):  # such a store starts with `arrive`, which moves it anyway
        return False
    if not offers(client, Catalog):
        return not await _has_priority(client, workflow, ahead)
    if await _is_surely_new(client, workflow):
        return False
    listed = await status(client, workflow)
    if listed is None or listed.state not in ("due", "retrying"):
        return False
    if listed.state == "retrying" and listed.due is not None and can_schedule(client):
        return listed.due <= await client.scheduler.now()
    return True


async def _is_surely_new(client: object, workflow: str) -> bool:
    """Returns whether a check that is cheaper than `status` shows that the id is unused.

    The check must be a method of the client's own class: one that a wrapper only forwards would
    bypass the wrapper.
    """
    if not (hasattr(type(client), "is_listed") and offers(client, ExistenceCheck)):
        return False
    return not await client.is_listed(workflow)


async def _has_priority(client: Client, workflow: str, ahead: timedelta) -> bool:
    """Returns whether a workflow was started at least this far ahead. [STA-AHEAD]

    A joined client cannot see a backoff, but this shows it that a move would gain nothing.
    """
    if not offers(client, JoinedReader):
        return False
    return start_note(await client.last_records(workflow, _ALL)).ahead >= ahead


async def note_repeats(client: Client, workflows: Sequence[str]) -> None:
    """Records in each failing workflow that a repeated start or signal may be waking it.

    The worker then does not count that early retry as an attempt.
    """
    if not can_read(client):
        return
    with suppress(Exception):  # the call matters more than the count of attempts
        checkpointer = client.checkpointer
        for workflow in await having_record(checkpointer, backoff_key(1), workflows):
            if not await having_record(checkpointer, keys.OUTCOME, [workflow]):
                await checkpointer.supply(workflow, REPEATED, None)


async def having_record(checkpointer: Checkpointer, key: str, workflows: Sequence[str]) -> set[str]:
    """Returns the workflows that have a record under a key."""
    if prefers(checkpointer, RecordSearch, to="load"):
        return set(await checkpointer.having(key, workflows))
    return {one for one in workflows if key in await checkpointer.load(one)}


async def begun_again(checkpointer: Checkpointer, workflows: Sequence[str]) -> set[str]:
    """Returns the workflows that no longer have the input of their first run."""
    with_life = await having_record(checkpointer, keys.LIFE, workflows)
    return {
        workflow
        for workflow in with_life
        if has_begun_again(await load_at_least(checkpointer, workflow, [keys.LIFE]))
    }
