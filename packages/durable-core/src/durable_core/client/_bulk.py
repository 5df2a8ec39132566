"""Bulk operations: start many workflows, and search for workflows.

[RUN-START-MANY] It is `start` for each workflow. If an id, an option or, given a store, an input is
    invalid, none is started.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Unpack, cast

from durable_core import keys
from durable_core._operations.store_calls import as_stored
from durable_core._values.subclasses import as_name
from durable_core.backend.deprecation import current_store
from durable_core.client._start import check_client, compare_input, time_for, write_starts
from durable_core.contract import Catalog, Checkpointer, Client, Listed, Recorded, State
from durable_core.errors import Misconfigured
from durable_core.history.sealing import Sealer
from durable_core.history.starts import StartOptions, describe_start, pairs_in
from durable_core.history.tags import TagValue, tags_as_text, tags_in

__all__ = ["start_many", "workflows"]

_CHUNK = 500  # starts in one call to the store


async def start_many(
    client: Client,
    inputs: Mapping[str, object] | Iterable[tuple[str, object]],
    /,
    **options: Unpack[StartOptions],
) -> list[Recorded]:
    """Starts many workflows, with far fewer commits than a loop around `start`.

    They are not one transaction. If the call is interrupted, repeat it. To move a workflow that
    exists ahead, use `start`.

    Args:
        client: A store, or a client from `joined`.
        inputs: The input of each workflow by its id, or pairs of id and input.
        **options: Those of `start`, which apply to each workflow.

    Returns:
        The stored input of each, in order, as `start` returns it.

    Raises:
        NotEncodable: The store's codec cannot encode an input.
        TooLarge: An input exceeds the size limit.
        Misconfigured: `client` is not a store, or does not support an option.

    Example:
        ```python
        await start_many(store, {f"invoice/{customer}": customer for customer in customers})
        ```
    """
    check_client(client, "start_many", "{'order/42': value}")
    now = await time_for(client, options)
    starts = [
        describe_start(workflow, value, options, now=now) for workflow, value in pairs_in(inputs)
    ]
    # a `Starter` checks one chunk itself, and a joined client need not show its codec
    is_one_call = len(starts) <= _CHUNK and hasattr(client, "start_many")
    checkpointer = current_store(cast("Checkpointer", getattr(client, "checkpointer", client)))
    if not is_one_call and hasattr(checkpointer, "roundtrip"):
        for one in starts:
            as_stored(checkpointer, one.workflow, keys.INPUT, one.value)
    recorded: list[Recorded] = []
    for first in range(0, len(starts), _CHUNK):
        chunk = starts[first : first + _CHUNK]
        for one, written in zip(chunk, await write_starts(client, chunk, options), strict=True):
            recorded.append(compare_input(client, one.workflow, one.value, written))
    return recorded


async def workflows(
    store: Catalog,
    /,
    *,
    tags: Mapping[str, TagValue] | None = None,
    prefix: str = "",
    contains: str = "",
    state: State | None = None,
    after: str | None = None,
    limit: int = 100,
) -> Sequence[Listed]:
    """Returns a page of the workflows that match every filter.

    Args:
        store: The store.
        tags: Tags that a workflow must have, with exactly these values. The search uses an index.
        prefix: A prefix of its id.
        contains: A substring of its id. The search may read every id.
        state: Its state, such as "failed".
        after: The last id of the previous page.
        limit: The size of a page.

    Raises:
        Misconfigured: The store has no catalog, or has no tags and `tags` or `contains` is given.

    Example:
        ```python
        for listed in await workflows(store, tags={"customer": 42}):
            print(listed.workflow, listed.state)
        ```
    """
    prefix = as_name(prefix)
    contains = as_name(contains)
    after = as_name(after)
    texts = None if tags is None else tags_as_text("", tags)
    if texts or contains != "":
        page = await tags_in(store).workflows(
            prefix=prefix, state=state, after=after, limit=limit, tags=texts, contains=contains
        )
    elif not hasattr(store, "workflows"):
        raise Misconfigured(
            f"{type(store).__name__} cannot list workflows: that needs a store with the protocol "
            "durable_core.contract.Catalog"
        )
    else:
        catalog = current_store(store)
        page = await catalog.workflows(prefix=prefix, state=state, after=after, limit=limit)
    sealer = Sealer.of(store)
    return [sealer.reveal(listed) for listed in page]
