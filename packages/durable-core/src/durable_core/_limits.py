"""Finds and sets the size limits of a store, and checks its inboxes against them. [RUN-SIZE]"""

from collections.abc import AsyncGenerator
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from typing import TypeVar, cast

from durable_core import keys, sizes
from durable_core.codec import coding_of
from durable_core.contract import Catalog, Checkpointer
from durable_core.errors import Misconfigured
from durable_core.history import History
from durable_core.signalling import holds_signals
from durable_core.sizes import SizeLimits

S = TypeVar("S")

_DEFAULT = SizeLimits()


def set_limits(store: object, limits: SizeLimits, /) -> None:
    """Sets the size limits of a store that was not made by `open`.

    They apply to what this store object writes, so pass the same ones to workers and clients.

    Args:
        store: The store.
        limits: The limits.

    Raises:
        Misconfigured: The store does not encode its values with `durable_core.codec.Coding`.

    Example:
        ```python
        set_limits(store, SizeLimits(value=10_000_000))
        ```
    """
    if not isinstance(cast("object", limits), SizeLimits):
        raise TypeError(f"limits must be a SizeLimits, not {type(limits).__name__}")
    coding = coding_of(store)
    if coding is None:
        raise Misconfigured(
            f"{type(store).__name__} does not encode with durable_core.codec.Coding, so it cannot "
            "have size limits"
        )
    coding.limits = limits


def limits_of(store: object) -> SizeLimits:
    """Returns the limits of a store or a checkpointer, or else the default ones."""
    coding = coding_of(store)
    return _DEFAULT if coding is None else coding.limits


@asynccontextmanager
async def with_limits(
    opening: AbstractAsyncContextManager[S], limits: SizeLimits
) -> AsyncGenerator[S]:
    """Opens a store, and sets its limits."""
    async with opening as store:
        set_limits(store, limits)
        yield store


def count_unread(records: History) -> int:
    """Returns how many messages come after the last one that was read."""
    names = list(records)
    reads = (records[key] for key in names if key.startswith(keys.READ))
    last = max((read for read in reads if isinstance(read, str)), default="")
    later = (key for key in names if key.startswith(keys.INBOX) and key > last)
    return sum(not holds_signals(records, key) for key in later)


async def check_inbox(client: object, workflow: str) -> None:
    """Refuses a message for a full inbox. Without a limit it does not ask the store."""
    limit = limits_of(client).messages
    checkpointer: Checkpointer | None = getattr(client, "checkpointer", None)
    if limit is None or checkpointer is None:
        return
    if isinstance(client, Catalog):
        found = await client.workflows(prefix=workflow, limit=1)
        if not found or found[0].records < limit:
            return
    unread = count_unread(await checkpointer.load(workflow))
    if unread >= limit:
        found_there = f"the inbox has {unread:,} unread messages"
        raise sizes.refusal(
            workflow, keys.INBOX, found_there, limit, "messages", sizes.INBOX_REMEDY
        )
