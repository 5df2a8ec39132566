"""Refuses a message or a signal for a full inbox.

The two are counted apart: a workflow that waits for one kind must not be cut off by a pile of the
other. Without a limit the store is not asked.
"""

from collections.abc import Mapping
from itertools import islice

from durable_core import keys
from durable_core.backend import sizes
from durable_core.contract import Catalog, JoinedReader, offers
from durable_core.engines.records import ended_waits, texts_of, wait_names
from durable_core.engines.stores import can_read, excerpts_of, look_up, thresholds
from durable_flow.runtime._operations.size_limits import (
    count_unread,
    count_unread_signals,
    last_read,
    limits_of,
)
from durable_flow.runtime.history.signals import signals_in

_ALL = 2**31 - 1  # a count of records that stands for all of them
# How many of the latest records are read first. They usually include the last read of a workflow
# that keeps up with its inbox.
_FEW = 32


async def check_room_for_message(client: object, workflow: str) -> None:
    """Raises `TooLarge` if the limit of unread messages is reached. [RUN-SIZE]

    The check reads the history only back to the last message that was read.
    """
    limit = limits_of(client).messages
    if limit is None:
        return
    excerpts = excerpts_of(getattr(client, "checkpointer", None))
    if excerpts is not None and len(await excerpts.excerpt(workflow, (), last=limit)) < limit:
        return
    count = min(2 * limit, _FEW)
    while True:
        records = await last_records(client, workflow, min(count, _ALL))
        _check(workflow, keys.INBOX, count_unread(records), "messages", limit)
        if len(records) < count or last_read(records) in records:
            return
        count *= 8


async def check_room_for_signal(client: object, workflow: str, key: str) -> None:
    """Raises `TooLarge` if the limit of unread signals is reached. [RUN-SIZE]"""
    limit = limits_of(client).messages
    if limit is not None:
        records = await _signals_and_answers(client, workflow)
        _check(workflow, key, count_unread_signals(records), "signals", limit)


async def _signals_and_answers(client: object, workflow: str) -> Mapping[str, object]:
    """Returns at least the records that show which signals are unread."""
    excerpts = excerpts_of(getattr(client, "checkpointer", None))
    if excerpts is None:
        return await last_records(client, workflow)
    inbox = await excerpts.excerpt(workflow, [keys.LIFE], mentioning=texts_of(None))
    waits = {signal.key for signal in signals_in(inbox)}
    wanted = [keys.LIFE, *(keys.UNTIL + wait for wait in waits)]
    number = 2  # how many waits under each signal's key are loaded; it grows as needed
    while True:
        names = [name for key in waits for name in islice(wait_names(key), number)]
        records = await excerpts.excerpt(workflow, wanted + names, mentioning=texts_of(None))
        if all(len(ended_waits(records, key)) < number for key in waits):
            return records
        number *= 8


def _check(workflow: str, key: str, unread: int, kind: str, limit: int) -> None:
    if unread >= limit:
        found = f"the inbox has {unread:,} unread {kind}"
        raise sizes.refusal(workflow, key, found, limit, "messages", thresholds.INBOX_REMEDY)


async def last_records(client: object, workflow: str, count: int = _ALL) -> Mapping[str, object]:
    """Returns at least the last `count` records, or none if the client cannot read."""
    if offers(client, JoinedReader):
        return await client.last_records(workflow, count)
    if not can_read(client):
        return {}
    checkpointer = client.checkpointer
    skip = 0
    if offers(client, Catalog) and count < _ALL:
        listed = await look_up(client, workflow)
        if listed is not None:
            skip = max(0, listed.records - count)
    return await checkpointer.load(workflow, skip=skip)
