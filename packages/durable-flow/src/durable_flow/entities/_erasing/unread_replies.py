"""Keeps a request from an erasure while its `ask` has yet to read the reply.

An entity without timers cannot erase. For any other, `ask` puts its timeout into the message, and
marks the request when it has the reply. An erasure marks the request too, and the store says who
was first. The later of the two deletes the request. In case the caller has gone, the erasure also
starts a delayed workflow for that, the request's *cleanup*.

[RUN-ENTITY-ERASE-ASKED] If an `ask` was the first to send a message, an erasure leaves its request
    until that call or a repeat has the reply. At the latest the request goes one timeout of that
    call, or a day, after the erasure. The key goes on meanwhile. Any other `ask` whose request is
    erased during the call raises `NoReply`, and does not send its message again.
"""

from contextlib import suppress
from datetime import timedelta
from typing import Never, cast

from durable_core import Retry, keys
from durable_core.contract import Catalog, Durable
from durable_core.engines.stores import load_at_least
from durable_flow.context._carry import starts_carry
from durable_flow.entities._records.forms import (
    REPLY_READ,
    RequestInput,
    line_of,
    prefix_of_cleanups,
)
from durable_flow.entities._sending.messages import digest
from durable_flow.runtime import Again, Run, client
from durable_flow.runtime._interface.passes import trusted_hooks
from durable_flow.runtime.hooks.attempt import internal_step

_LONGEST = timedelta(days=1)


async def leave_to_caller(store: Durable[Never], request: str) -> bool:
    """Returns whether an erasure has to leave a request, because `ask` still needs its reply.

    In that case, the caller of `ask` or a delayed cleanup workflow deletes the request.
    """
    given = await _input_of(store, request)
    if given is None or (timeout := _timeout_of(given)) is None:
        return False
    mark = REPLY_READ + given["ticket"]
    if (await load_at_least(store.checkpointer, request, [mark])).get(mark) is True:
        return False
    cleanup = _cleanup_of(request, given)
    with starts_carry(lambda _workflow: {}):  # the cleanup must not keep the erased context
        await client.start(store, cleanup, request, delay=min(timeout, _LONGEST))
    is_read = (await store.checkpointer.supply(request, mark, False)).value is True
    if is_read:
        await client.delete(store, cleanup)
    return not is_read


async def mark_as_read(store: Durable[Never], request: str, given: RequestInput) -> None:
    """Records that `ask` has its reply, and deletes the request if an erasure was waiting."""
    if _timeout_of(given) is None:
        return
    # `ask` must return its reply in any case. After an error, the cleanup workflow deletes the
    # request.
    with suppress(Exception):
        marked = await store.checkpointer.supply(request, REPLY_READ + given["ticket"], True)
        if marked.value is False:
            await client.delete(store, request, force=True)
            await client.delete(store, _cleanup_of(request, given))
        elif keys.STARTED not in await load_at_least(store.checkpointer, request, [keys.STARTED]):
            # The request was deleted meanwhile, and the write above has left a stray record.
            await client.delete(store, request, force=True)


async def run_cleanup(run: Run[Never]) -> Again[None] | None:
    """Deletes an erased request whose reply nobody has read. This is a workflow function.

    The workflow then restarts, to drop its own input, which contains the request's `once`.
    """
    records = trusted_hooks(run).notes
    # A whole store has started this workflow.
    store = cast("Durable[Never]", records.claim.store)

    @internal_step
    async def erase(request: str) -> None:
        given = await _input_of(store, request)
        if given is not None and _cleanup_of(request, given) == run.workflow:
            with records.crossing():
                await client.delete(store, request, force=True)

    if (request := await run.input(object)) is None:
        return None
    await run.step("erase", erase, str(request), retry=Retry.forever())
    return Again(None)


async def delete_cleanups(store: Durable[Never], line: str) -> int:
    """Deletes the cleanup workflows of a key without requests, and counts their records."""
    catalog = cast("Catalog", store)  # `client.workflows` refuses a store without a catalog
    count, after = 0, None
    while page := await client.workflows(catalog, prefix=prefix_of_cleanups(line), after=after):
        for listed in page:
            count += await client.delete(store, listed.workflow)
        after = page[-1].workflow
    return count


async def _input_of(store: Durable[Never], request: str) -> RequestInput | None:
    records = await load_at_least(store.checkpointer, request, [keys.INPUT])
    # The key's workflow has written this input.
    return cast("RequestInput | None", records.get(keys.INPUT))


def _timeout_of(given: RequestInput) -> timedelta | None:
    """Returns the timeout of the `ask` that sent the message, if the entity has timers."""
    seconds = given["message"].get("awaited") if "message" in given else None
    return None if seconds is None else timedelta(seconds=seconds)


def _cleanup_of(request: str, given: RequestInput) -> str:
    """Returns the id of the workflow that deletes an erased request later.

    The id depends on the request's ticket, so a later request with the same `once` gets another.
    """
    return prefix_of_cleanups(line_of(request)) + digest(request + given["ticket"])
