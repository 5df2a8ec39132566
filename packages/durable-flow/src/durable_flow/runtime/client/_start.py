"""Starts workflows: `start` and `start_many`.

`durable_flow.runtime.history.starts` has the other half: how a start and its options are stored.
"""

from collections.abc import Generator, Iterable, Mapping, Sequence
from contextlib import suppress
from contextvars import ContextVar
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Unpack, cast

from durable_core import keys
from durable_core.codec import as_name, first_by_value
from durable_core.contract import (
    Checkpointer,
    Client,
    Durable,
    Recorded,
    Start,
    Starter,
)
from durable_core.engines.failures import log
from durable_core.engines.steps import as_stored
from durable_core.engines.stores import can_read, can_schedule, prefers, starts_only_once
from durable_core.errors import Misconfigured, shortened
from durable_core.frozen import contextmanager
from durable_core.history.sealing import Sealer
from durable_flow.runtime._operations.carrying import context_for
from durable_flow.runtime._operations.simulated import refuse_real_store
from durable_flow.runtime.client._repeated_starts import begun_again, must_move_ahead, note_repeats
from durable_flow.runtime.history._by_hand import BY_HAND
from durable_flow.runtime.history._context import Carried, with_context
from durable_flow.runtime.history._start_checks import describe_start, pairs_in, starter_of
from durable_flow.runtime.history.starts import StartOptions
from durable_flow.runtime.history.tags import TagValue

_ZERO = timedelta(0)

_CHUNK = 500  # starts in one call to the store

_in_start_many: ContextVar[tuple[object, ...]] = ContextVar("durable_in_start_many", default=())
"""The stores whose `start_many` is among the callers of the current code."""

_logged_later: ContextVar[frozenset[str]] = ContextVar("durable_logged_later", default=frozenset())


async def start(
    client: Client,
    workflow: str,
    value: object = None,
    /,
    *,
    ahead: timedelta = _ZERO,
    delay: timedelta | datetime | None = None,
    deadline: timedelta | datetime | None = None,
    queue: str | None = None,
    tags: Mapping[str, TagValue] | None = None,
) -> Recorded:
    """Starts a workflow, which reads `value` with `run.input`.

    Starting the same id again with the same input changes nothing, so the call is safe to repeat.
    The workflow keeps the options of the first start. A repeat with `ahead` and no `delay` moves a
    workflow that waits in the queue ahead, once.

    Args:
        client: A store, or a client from `joined`.
        workflow: The id. The part before the first `/` names the workflow function.
        value: The input.
        ahead: A priority: the workflow and its children are queued as if due this much earlier.
        delay: When the workflow begins: an aware `datetime`, or how long after this call.
        deadline: When the workflow is cancelled: an aware `datetime`, or how long after the delay.
        queue: The queue whose workers run the workflow. By default, the queue of `client`.
        tags: Names and values by which `workflows` finds the workflow. Tags are not encrypted.

    Returns:
        The stored input. `first` is false if the store has another input, from an earlier start or
        from `Again`.

    Raises:
        NotEncodable: The store's codec cannot encode the value.
        Misconfigured: `client` is not a store, or does not support an option.

    Example:
        ```python
        await start(store, "order/42", {"item": "book"})
        ```
    """
    refuse_real_store(client)
    workflow = as_name(workflow)
    _check_client(client, "start", "'order/42', value")
    context = context_for(workflow)
    is_plain = delay is None and deadline is None and queue is None and tags is None
    if is_plain and ahead == _ZERO and not context and not _must_show_codec(client):
        written = await _write_plain_start(client, workflow, value)
    else:
        options = StartOptions(ahead=ahead, delay=delay, deadline=deadline, queue=queue, tags=tags)
        described = describe_start(workflow, value, options, now=await time_for(client, options))
        must_move = bool(ahead) and delay is None and await must_move_ahead(client, workflow, ahead)
        (written,) = await _write_starts(client, [described], options, context)
        if must_move:
            await client.arrive(workflow, keys.INPUT, value, ahead=ahead)
    recorded = first_by_value(client, value, written)
    if not recorded.first:
        await log_other_inputs(client, [workflow])
    return recorded


async def start_by_hand(
    client: Client, workflow: str, value: object, /, **options: Unpack[StartOptions]
) -> Recorded:
    """Starts a workflow, and records that an operator has typed its input."""
    refuse_real_store(client)
    described = describe_start(workflow, value, options, now=await time_for(client, options))
    marked = replace(described, note={**with_context(described.note, {}), BY_HAND: True})
    (written,) = await _write_starts(client, [marked], options, context_for(workflow))
    return first_by_value(client, value, written)


async def _write_plain_start(client: Client, workflow: str, value: object) -> Recorded:
    """Starts a workflow without options. [RUN-START-REPEAT]"""
    if starts_only_once(client) and not _is_called_by(client):
        starter = cast("Starter", client)  # as `starts_only_once` has checked
        (written,) = await _call_start_many(starter, [Start(workflow, value)])
        return written
    await note_repeats(client, [workflow])
    return await client.arrive(workflow, keys.INPUT, value, ahead=_ZERO)


async def _call_start_many(starter: Starter, starts: Sequence[Start]) -> Sequence[Recorded]:
    token = _in_start_many.set((*_in_start_many.get(), starter))
    try:
        return await starter.start_many(starts)
    finally:
        try:
            _in_start_many.reset(token)
        except ValueError:  # the garbage collector may close a coroutine in another context
            pass


def _is_called_by(client: Client) -> bool:
    """Returns whether a start comes from `start_many` of the client's class.

    [RUN-START-WRAPPER] A wrapper's `start_many` may call `start` on the wrapper, without options.
        That start goes to the wrapper's `arrive`.
    """
    return type(client) in map(type, _in_start_many.get())


async def start_many(
    client: Client,
    inputs: Mapping[str, object] | Iterable[tuple[str, object]],
    /,
    **options: Unpack[StartOptions],
) -> list[Recorded]:
    """Starts many workflows, with far fewer commits than a loop around `start`.

    The starts are not one transaction. If the call is interrupted, repeat the call. To move an
    existing workflow ahead, use `start`.

    The workflows are queued in the given order, except on Citus, on Redis Cluster and in a `joined`
    Postgres transaction.

    Args:
        client: A store, or a client from `joined`.
        inputs: The input of each workflow by id, or pairs of id and input.
        **options: The options of `start`, which apply to each workflow.

    Returns:
        The stored input of each workflow, in order, as from `start`.

    Raises:
        NotEncodable: The store's codec cannot encode an input.
        TooLarge: An input exceeds the size limit.
        Misconfigured: `client` is not a store, or does not support an option.

    Example:
        ```python
        await start_many(store, {f"invoice/{customer}": customer for customer in customers})
        ```
    """
    refuse_real_store(client)
    _check_client(client, "start_many", "{'order/42': value}")
    now = await time_for(client, options)
    starts = [
        describe_start(workflow, value, options, now=now) for workflow, value in pairs_in(inputs)
    ]
    context: Carried = context_for(starts[0].workflow) if starts else {}
    # Check up front that all inputs can be encoded, so that a bad one starts nothing. A `Starter`
    # does that itself for a single chunk, and a joined client may not expose its codec.
    is_one_call = len(starts) <= _CHUNK and hasattr(client, "start_many")
    checkpointer = cast("Checkpointer", getattr(client, "checkpointer", client))
    if not is_one_call and hasattr(checkpointer, "roundtrip"):
        for one in starts:
            as_stored(checkpointer, one.workflow, keys.INPUT, one.value)
    recorded: list[Recorded] = []
    for first in range(0, len(starts), _CHUNK):
        chunk = starts[first : first + _CHUNK]
        of_chunk = await _write_starts(client, chunk, options, context)
        differing: list[str] = []
        for one, written in zip(chunk, of_chunk, strict=True):
            recorded.append(first_by_value(client, one.value, written))
            if not recorded[-1].first:
                differing.append(one.workflow)
        if differing:
            await log_other_inputs(client, differing)
    return recorded


def _check_client(client: object, call: str, example: str) -> None:
    """Refuses a first argument that is not a store."""
    if not hasattr(client, "arrive"):
        raise Misconfigured(
            f"{call}() was given {shortened(client)} for a store: write {call}(store, {example})"
        )


async def time_for(client: Client, options: StartOptions) -> datetime | None:
    """Returns the store's time, if the delay is a moment. A joined client has no clock."""
    if not isinstance(options.get("delay"), datetime) or not can_schedule(client):
        return None
    return await client.scheduler.now()


async def _write_starts(
    client: Client, starts: Sequence[Start], options: StartOptions, context: Carried
) -> Sequence[Recorded]:
    """Starts workflows with the same options, in any store if `ahead` is the only option.

    [RUN-START] `start` records the key `input`, for which `run.input` waits, and makes a new
        workflow due; `first` is false when the id was started with another input.
    [RUN-START-MANY] `start_many` is `start` for each workflow. If an id, an option or, given a
        store, an input is invalid, no workflow is started.
    """
    if _must_show_codec(client):
        starts = [replace(one, note=one.note or {}) for one in starts]
    needs_starter = [f"{name}=" for name, value in options.items() if value and name != "ahead"]
    if context:
        starts = [replace(one, note=with_context(one.note, context)) for one in starts]
        if not can_read(client):
            needs_starter.append("a context")
    is_reentered = any(client is called for called in _in_start_many.get())  # [RUN-START-WRAPPER]
    if needs_starter or (not is_reentered and prefers(client, Starter, to="arrive")):
        return await _call_start_many(starter_of(client, " and ".join(needs_starter)), starts)
    if context:
        await _supply_notes(cast("Durable", client), starts)  # a client that can read is a store
    await note_repeats(client, [one.workflow for one in starts])
    return [
        await client.arrive(one.workflow, keys.INPUT, one.value, ahead=one.ahead) for one in starts
    ]


def _must_show_codec(client: Client) -> bool:
    """Returns whether the default codec would silently misread what this store's codec writes.

    If so, every start also writes `life:start`, whose known form lets a reader notice a
    wrong codec. [RUN-CODEC-NOTE]
    """
    return Sealer.of(client).looks_like_json


async def _supply_notes(store: Durable, starts: Sequence[Start]) -> None:
    """Writes the start's record, with its context, for each workflow that is new.

    An existing workflow must not get a context in the middle of its run.
    """
    for one in starts:
        if keys.INPUT not in await store.checkpointer.load(one.workflow):
            as_stored(store.checkpointer, one.workflow, keys.INPUT, one.value)
            await store.checkpointer.supply(one.workflow, keys.STARTED, one.note)


@contextmanager
def logging_later(workflows: Iterable[str]) -> Generator[None]:
    """Suppresses the warning that these workflows already have another input.

    The caller logs that itself, or raises instead.
    """
    token = _logged_later.set(frozenset(workflows))
    try:
        yield
    finally:
        with suppress(ValueError):  # the garbage collector may close a coroutine in another context
            _logged_later.reset(token)


async def log_other_inputs(client: Client, workflows: Sequence[str]) -> None:
    """Warns that these workflows were started before with another input, which they keep.

        await start(store, "counter/1", 0)  # at every boot; it has returned `Again(5)` since

    After `Again` the first input is gone, and may well have been the same, so that case is not
    logged.
    Test: `test_a_repeated_start_is_not_blamed_for_the_input_of_again`.
    """
    workflows = [one for one in workflows if one not in _logged_later.get()]
    if not workflows:
        return
    continued = await _continued_among(client, workflows)
    unless = ", unless that is from Again" if continued is None else ""
    for workflow in workflows:
        if continued is None or workflow not in continued:
            log.warning(
                "%s was started before with another input%s, and keeps it: if this is new work and "
                "not a repeat, take another id",
                workflow,
                unless,
            )


async def _continued_among(client: Client, workflows: Sequence[str]) -> set[str] | None:
    """Returns the workflows that have continued as new, or `None` if the client cannot read."""
    with suppress(Exception):  # the start has succeeded, and must not fail over a warning
        if can_read(client):
            return await begun_again(client.checkpointer, workflows)
    return None
