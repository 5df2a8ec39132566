"""What an application does with workflows: `start`, `signal`, `send` and `result`."""

from collections.abc import Mapping
from contextlib import suppress
from datetime import timedelta
from typing import overload

from durable_core import keys
from durable_core._details import with_saga
from durable_core._engine.foreign import context_sources, refuse_counted_limits
from durable_core._log import log
from durable_core._signalling import deliver_signal, keep_late, load_waits, position_of
from durable_core._steps.storing import as_stored
from durable_core._steps.wait_checks import NAMED_TYPES
from durable_core._values.plain_form import is_dict
from durable_core.backend._excerpts import load_at_least
from durable_core.backend._lookups import clock_for_waits, listed_in, monotonic_of
from durable_core.backend._wrappers import starts_only_once
from durable_core.codec import as_name, as_sent, first_by_value
from durable_core.contract import (
    Catalog,
    Client,
    Durable,
    Failed,
    Finished,
    Recorded,
    Start,
    Starter,
    Wait,
    offers,
)
from durable_core.errors import Misconfigured, NotAsked, NotEncodable, NotParsed, shortened
from durable_core.history._details import as_noted, details_key
from durable_core.history._formats import MESSAGE, SAGA_SIGNS, read_outcome
from durable_core.history._later_waits import signal_of
from durable_core.history._signals import Signal, is_signal, signal_id, signals_at
from durable_core.history.sealing import Sealer
from durable_core.parsing import Parser, check_parser, parsed

__all__ = ["monotonic_of", "result", "send", "signal", "start"]

_ZERO = timedelta(0)
_USE_FLOW = "import from `durable_flow.runtime` in place of `durable_core`"


async def start(store: Client, workflow: str, value: object = None, /) -> Recorded:
    """Starts a workflow, which reads `value` with `run.input`. It is safe to repeat.

    Args:
        store: The store.
        workflow: The id. The part before the first `/` names the workflow function.
        value: The input.

    Returns:
        The stored input. `first` is false if an earlier start has stored another one.

    Raises:
        NotEncodable: The store's codec cannot encode the value.
    """
    workflow = as_name(workflow)
    if any(capture(workflow) for capture in context_sources):
        raise Misconfigured(f"the start of {workflow!r} would lose its context: {_USE_FLOW}")
    # A codec whose output looks like JSON has to be noted at the start. [RUN-CODEC-NOTE]
    must_show_codec = Sealer.of(store).looks_like_json
    if offers(store, Starter) and (must_show_codec or starts_only_once(store)):
        note: object = {} if must_show_codec else None
        (written,) = await store.start_many([Start(workflow, value, note=note)])
    else:
        written = await store.arrive(workflow, keys.INPUT, value)
    recorded = first_by_value(store, value, written)
    if not recorded.first:
        log.warning("%s was started before with another input, and keeps it", workflow)
    return recorded


async def signal(
    store: Durable, workflow: str, key: str, value: object, /, *, once: str | None = None
) -> Recorded:
    """Answers `run.awaiting(key, ...)`, now or whenever the workflow asks. It is safe to repeat.

    Args:
        store: The store.
        workflow: The id of the workflow.
        key: The name of the wait.
        value: The answer.
        once: The sender's id of this event. Each id answers one wait, even with an equal value.

    Returns:
        The value that came first, under the key or with this `once`. `first` is false if that is
        another value, such as the default of a wait that has timed out. The signal then still
        counts if the workflow waits again.

    Raises:
        NotAsked: The workflow is unknown or has finished, or it waits for a bool, a number or a
            text and the value is none. Nothing was changed. But if the wait has an answer, a
            finished workflow returns that answer, unless you pass `once`.
        Misconfigured: Flow's engine has restarted or cancelled the workflow.
    """
    workflow, key, once = as_name(workflow), signal_of(as_name(key)), as_name(once)
    keys.check_open_key(workflow, key)
    keys.check_once(once)
    refuse_counted_limits(store)
    value = as_sent(store, value)
    stored = as_stored(store.checkpointer, workflow, key, value)
    wait = await _find_open_wait(store, workflow, key, stored)
    # With `once`, the store recognizes a repeat, so the earlier signals need not be searched for.
    texts = [key] if once is None else []
    records = await load_waits(store, workflow, key, [keys.OUTCOME, keys.LIFE, keys.CANCEL], texts)
    if keys.OUTCOME not in records and (keys.LIFE in records or keys.CANCEL in records):
        raise Misconfigured(f"{workflow!r} has been restarted or cancelled: {_USE_FLOW}")

    if once is not None:
        return await _keep(store, workflow, Signal(key, value, True), signal_id(key, once))
    signals = _list_signals(records, key)
    if key in records:
        awaited = None if wait is None else wait.key
        kept = await keep_late(store, workflow, key, value, records, signals, awaited)
    else:
        # A repeat gets the same id, and so do different values that are sent at the same moment.
        # The store keeps only one signal for each id.
        earlier = [one.value for one in signals]
        number = position_of(stored, earlier)
        kept = await _keep(store, workflow, Signal(key, value, False), signal_id(key, None, number))
        if earlier:
            kept = first_by_value(store, value, Recorded(earlier[0], False))

    if kept.first and wait and wait.due and wait.due <= await store.scheduler.now():
        # The wait is overdue, so a worker may be recording its default right now. Write the answer
        # directly: whichever write comes first wins.
        with suppress(NotAsked):
            answer = await store.arrive(workflow, wait.key, value, asked=True)
            return first_by_value(store, value, answer)
    return kept


async def _find_open_wait(store: Durable, workflow: str, key: str, stored: object) -> Wait | None:
    """Returns the wait for a signal, if it is known to be open. Refuses a value of another type."""
    listed = await listed_in(store, workflow) if offers(store, Catalog) else None
    if listed is None or listed.state in ("finished", "failed"):
        return None
    for wait in listed.waiting:
        if wait.kind == "value" and signal_of(wait.key) == key:
            try:
                parsed(workflow, key, NAMED_TYPES.get(wait.type, object), stored)
            except NotParsed:
                given = shortened(stored)
                raise NotAsked(workflow, key, listed.state, (key,), wait.type, given) from None
            return wait
    return None


def _list_signals(records: Mapping[str, object], key: str) -> list[Signal]:
    entries = (entry for entry in records if entry.startswith(keys.INBOX))
    return [one for entry in entries for one in signals_at(records, entry) if one.key == key]


async def _keep(store: Durable, workflow: str, sent: Signal, once: str) -> Recorded:
    """Puts a signal into the inbox, and returns the first value with its id."""
    try:
        entry = await deliver_signal(store, store, workflow, sent.as_message(), once)
    except NotAsked as refused:
        raise NotAsked(workflow, sent.key, refused.state) from None
    kept = entry.value["value"] if is_dict(entry.value) else entry.value
    return first_by_value(store, sent.value, Recorded(kept, False))


async def send(
    store: Client, workflow: str, message: object, /, *, once: str | None = None
) -> None:
    """Adds a message to a workflow's inbox, for `run.receive`.

    Args:
        store: The store.
        workflow: The id of the workflow.
        message: The message.
        once: An idempotency key: calls with the same one deliver one message.

    Raises:
        NotAsked: The workflow is unknown, has finished or has failed. Nothing was changed.
        NotEncodable: The store's codec cannot encode the message.
    """
    workflow, once = as_name(workflow), as_name(once)
    refuse_counted_limits(store)
    message = as_sent(store, message)
    if is_signal(message):
        raise NotEncodable("it has a key that marks a signal", workflow, keys.INBOX)
    # A message that has the envelope's key is wrapped, or the reader would unwrap it by mistake.
    if is_dict(message) and MESSAGE in message:
        message = {MESSAGE: message}
    await store.deliver(workflow, message, once=once, asked=True)


@overload
async def result(
    store: Durable, workflow: str, /, *, wait: timedelta = _ZERO
) -> Finished[object] | Failed | None: ...


@overload
async def result[T](
    store: Durable, workflow: str, parse: Parser[T], /, *, wait: timedelta = _ZERO
) -> Finished[T] | Failed | None: ...


async def result(
    store: Durable, workflow: str, parse: Parser[object] = object, /, *, wait: timedelta = _ZERO
) -> Finished[object] | Failed | None:
    """Returns how a workflow has ended, and optionally waits for the end.

    Args:
        store: The store.
        workflow: The id of the workflow.
        parse: The type of the result, or a parser. By default the result has its stored form.
        wait: How long to wait for the workflow to end.

    Returns:
        `Finished` with the result, `Failed` if the workflow has failed permanently, or `None` if it
        has not ended or is unknown.

    Raises:
        NotParsed: `parse` refuses the result.
    """
    workflow = as_name(workflow)
    check_parser(parse)
    monotonic = clock_for_waits(store)
    until = monotonic() + keys.check_wait(wait).total_seconds()
    while (ended := await store.result(workflow)) is None:
        if (left := until - monotonic()) <= 0:
            return None
        await store.watch(workflow, timedelta(seconds=left))
    if isinstance(ended, Finished):
        ended = read_outcome(ended.value)
    if isinstance(ended, Finished):
        return Finished(parsed(workflow, keys.OUTCOME, parse, ended.value))
    return await _complete_failure(store, workflow, Sealer.of(store).reveal(ended))


async def _complete_failure(store: Durable, workflow: str, failed: Failed) -> Failed:
    """Adds the recorded details to a failure.

    If the history has a saga, which only flow can read, the result's `saga` raises.
    """
    checkpointer, second = store.checkpointer, details_key(2)
    records = await load_at_least(checkpointer, workflow, [details_key(1), second, *SAGA_SIGNS])
    if second in records:  # it has been revived, and has failed with other details
        records = await checkpointer.load(workflow)
    if not failed.cancelled:
        failed = as_noted(records, failed)
    if any(sign in records for sign in SAGA_SIGNS):
        return with_saga(failed, Misconfigured(f"to read the sagas of {workflow!r}, {_USE_FLOW}"))
    return failed
