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
    """For an erasure: returns whether the caller of `ask` or a cleanup will delete a request."""
    given = await _input_of(store, request)
    if given is None or (timeout := _timeout_of(given)) is None:
        return False
    mark = REPLY_READ + given["ticket"]
    if (await load_at_least(store.checkpointer, request, [mark])).get(mark) is True:
        return False
    cleanup = _cleanup_of(request, given)
    with starts_carry(lambda _workflow: {}):  # the timer's context is erased too
        await client.start(store, cleanup, request, delay=min(timeout, _LONGEST))
    is_read = (await store.checkpointer.supply(request, mark, False)).value is True
    if is_read:
        await client.delete(store, cleanup)
    return not is_read


async def mark_as_read(store: Durable[Never], request: str, given: RequestInput) -> None:
    """For an `ask` that has its reply: allows an erasure to delete the request, or completes it."""
    if _timeout_of(given) is None:
        return
    with suppress(Exception):  # the caller needs its reply, and a cleanup makes up for this
        marked = await store.checkpointer.supply(request, REPLY_READ + given["ticket"], True)
        if marked.value is False:
            await client.delete(store, request)
            await client.delete(store, _cleanup_of(request, given))
        elif keys.STARTED not in await load_at_least(store.checkpointer, request, [keys.STARTED]):
            await client.delete(store, request)  # it was deleted, and the mark is all that it has


async def run_cleanup(run: Run[Never]) -> Again[None] | None:
    """Is the workflow function of a cleanup. It restarts to drop its input, which has a `once`."""
    records = trusted_hooks(run).notes
    store = cast("Durable[Never]", records.claim.store)  # which has started it

    @internal_step
    async def erase(request: str) -> None:
        given = await _input_of(store, request)
        if given is not None and _cleanup_of(request, given) == run.workflow:
            with records.crossing():
                await client.delete(store, request)

    if (request := await run.input(object)) is None:
        return None
    await run.step("erase", erase, str(request), retry=Retry.forever())
    return Again(None)


async def delete_cleanups(store: Durable[Never], line: str) -> int:
    """Deletes the cleanups of a key that has no requests left, and returns their records' count."""
    catalog = cast("Catalog", store)  # or `workflows` refuses it
    count, after = 0, None
    while page := await client.workflows(catalog, prefix=prefix_of_cleanups(line), after=after):
        for listed in page:
            count += await client.delete(store, listed.workflow)
        after = page[-1].workflow
    return count


async def _input_of(store: Durable[Never], request: str) -> RequestInput | None:
    records = await load_at_least(store.checkpointer, request, [keys.INPUT])
    return cast("RequestInput | None", records.get(keys.INPUT))  # from the line


def _timeout_of(given: RequestInput) -> timedelta | None:
    """Returns `None` unless the message is from an `ask`, and the entity has timers."""
    seconds = given["message"].get("awaited") if "message" in given else None
    return None if seconds is None else timedelta(seconds=seconds)


def _cleanup_of(request: str, given: RequestInput) -> str:
    """With the ticket in it, a later request with the same `once` has another cleanup."""
    return prefix_of_cleanups(line_of(request)) + digest(request + given["ticket"])
