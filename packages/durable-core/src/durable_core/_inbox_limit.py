"""Refuses a message or a signal for a full inbox. [RUN-SIZE]

The two are counted apart: a workflow that waits for one kind must not be cut off by a pile of the
other. Without a limit the store is not asked.
"""

from collections.abc import Mapping
from typing import Protocol, cast, runtime_checkable

from durable_core import keys, sizes
from durable_core._limits import count_unread, count_unread_signals, last_read, limits_of
from durable_core.contract import Catalog, Durable

_ALL = 2**31 - 1  # records


@runtime_checkable
class _ReadsInTransaction(Protocol):
    """A joined client that can read, and then sees what its own transaction has sent."""

    async def last_records(self, workflow: str, count: int, /) -> Mapping[str, object]:
        """Returns the last `count` records, in order."""
        ...


async def check_room_for_message(client: object, workflow: str) -> None:
    """Raises `TooLarge` if the limit of unread messages is reached.

    It reads the history only back to the last message that was read.
    """
    limit = limits_of(client).messages
    if limit is None:
        return
    count = 2 * limit
    while True:
        records = await _last_records(client, workflow, min(count, _ALL))
        _check(workflow, keys.INBOX, count_unread(records), "messages", limit)
        if len(records) < count or last_read(records) in records:
            return
        count *= 4


async def check_room_for_signal(client: object, workflow: str, key: str) -> None:
    """Raises `TooLarge` if the limit of unread signals is reached."""
    limit = limits_of(client).messages
    if limit is not None:
        records = await _last_records(client, workflow, _ALL)
        _check(workflow, key, count_unread_signals(records), "signals", limit)


def _check(workflow: str, key: str, unread: int, kind: str, limit: int) -> None:
    if unread >= limit:
        found = f"the inbox has {unread:,} unread {kind}"
        raise sizes.refusal(workflow, key, found, limit, "messages", sizes.INBOX_REMEDY)


async def _last_records(client: object, workflow: str, count: int) -> Mapping[str, object]:
    """Returns at least the last `count` records, or none if the client cannot read."""
    if isinstance(client, _ReadsInTransaction):
        return await client.last_records(workflow, count)
    if not hasattr(client, "checkpointer"):
        return {}
    checkpointer = cast("Durable", client).checkpointer
    skip = 0
    if isinstance(client, Catalog) and count < _ALL:
        for listed in await client.workflows(prefix=workflow, limit=1):
            skip = max(0, listed.records - count)
    return await checkpointer.load(workflow, skip=skip)
