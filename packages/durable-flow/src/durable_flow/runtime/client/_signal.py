"""Sends the value that a workflow waits for: `signal` and `answer`.

`durable_flow.runtime.history.signals` has the other half: how a signal is stored until the workflow
reads it.
"""

from asyncio.tasks import sleep
from collections.abc import Mapping
from contextlib import suppress
from datetime import datetime
from functools import partial
from itertools import dropwhile, islice, takewhile

from durable_core import keys
from durable_core.backend.format1 import accepts_former_name
from durable_core.codec import as_name, as_sent, first_by_value, plain
from durable_core.contract import (
    Catalog,
    Client,
    Durable,
    Listed,
    Recorded,
    RecordSearch,
    offers,
)
from durable_core.engines.records import (
    LateSignal,
    ended_waits,
    signal_id,
    signal_of,
    texts_of,
    wait_names,
)
from durable_core.engines.steps import as_stored
from durable_core.engines.stores import (
    can_read,
    deliver_signal,
    keep_late,
    load_at_least,
    load_waits,
    position_of,
    prefers,
)
from durable_core.engines.values import (
    TYPED_KEYS,
    has_typed_keys,
    is_dict,
    redacted,
    safe_cause,
    without_metadata,
    would_round,
)
from durable_core.errors import (
    Misconfigured,
    NotAsked,
    NotEncodable,
    ReservedKey,
    TooLarge,
    shortened,
)
from durable_flow.runtime._operations.deciding_signals import (
    is_deciding,
    was_shut_out,
    why_too_late,
)
from durable_flow.runtime._operations.simulated import refuse_real_store
from durable_flow.runtime._values.narrowing import narrowed_parts
from durable_flow.runtime._values.shape_checks import problems
from durable_flow.runtime._values.shapes import Shape
from durable_flow.runtime._values.wait_types import as_choice, split_type
from durable_flow.runtime.client._inbox_limit import check_room_for_signal
from durable_flow.runtime.client._manage import status
from durable_flow.runtime.client._repeated_starts import note_repeats
from durable_flow.runtime.history._calls import (
    calls_in,
    cancel_marks,
    entries_since_cancel,
    last_cancelled,
)
from durable_flow.runtime.history._deadlines import (
    OVERDUE,
    first_late_call,
    is_cancelled_only_by_deadline,
)
from durable_flow.runtime.history._format1 import has_unknown_waits
from durable_flow.runtime.history._records import CANCEL_MARK
from durable_flow.runtime.history.signals import Signal, signals_in
from durable_flow.runtime.history.starts import start_note

_MAX_PROBLEMS = 5
_PAUSES = (0.01, 0.03, 0.1, 0.3, 1.0, 1.0)  # seconds between checks of a wait that is timing out


async def signal(
    client: Client, workflow: str, key: str, value: object, /, *, once: str | None = None
) -> Recorded:
    """Answers `run.awaiting(key, ...)`, now or whenever the workflow asks.

    This is the call for webhooks. The value is kept until the workflow reads it, also across
    `Again` and while the workflow has failed. A signal answers one wait, and never starts a
    workflow.

    Args:
        client: A store, or a client from `joined`. A joined client cannot read, and so checks no
            type and refuses a failed workflow.
        workflow: The id of the workflow.
        key: The name of the wait.
        value: The answer.
        once: The sender's id of this event. Give an id if the workflow uses the same key again
            after `Again`. Leave it out for a single wait: a late signal with an id is kept for
            the next wait, and its `first` is true even if no wait follows. After `Again`, an id is
            remembered for seven days. To correct a signal of the wrong type, use a new id. Many
            early signals without an id are slow, because each looks for a duplicate.

    Returns:
        The value that came first, under the key or with this `once`. `first` is false if another
        value came first. Without `once`, the first value after a timeout is the wait's default,
        although the signal still counts if the workflow waits under this key again before `Again`.
        After a `cancel`, both describe the next run of this id: `first` can be true although the
        cancelled run's cleanup reads a value from before the `cancel`.

    Raises:
        NotAsked: The workflow is unknown, has finished, or waits for another type. Nothing was
            changed. But if the wait has an answer, a finished workflow returns that answer, unless
            you pass `once` or a joined client.
        NotEncodable: The store's codec cannot encode the value.
        TooLarge: The value or the number of unread signals exceeds a size limit.

    Example:
        ```python
        await signal(store, "order/42", "paid", True)
        ```
    """
    refuse_real_store(client)
    workflow = as_name(workflow)
    key = as_name(key)
    once = as_name(once)
    try:
        keys.check_open_key(workflow, key)
    except ReservedKey:
        if not await accepts_former_name(client, workflow, key):
            raise
    keys.check_once(once)
    listed = await status(client, workflow) if offers(client, Catalog) else None
    value = as_sent(client, value)
    # The caller may have taken the name from a list of open waits, where a repeated wait has a
    # suffix.
    key = signal_of(key)
    awaited = _open_wait(listed, key)
    _check_answer(listed, awaited or key, value)
    await _note_if_failing(client, workflow, listed)
    if once is None and awaited is not None and await _needs_answer(client, listed, awaited):
        with suppress(NotAsked):  # the workflow has stopped waiting since the status was read
            recorded = await client.arrive(workflow, awaited, value, asked=True)
            recorded = first_by_value(client, value, recorded)
            if recorded.first:
                return recorded
    kept = await _keep_signal(client, workflow, key, value, once, awaited)
    due = _deadline_of(listed, awaited)
    if awaited is None or due is None:
        return kept
    if kept.first and once is None and can_read(client) and due <= await client.scheduler.now():
        return await _judge_against_default(client, workflow, awaited, value) or kept
    return kept


async def answer(client: Client, workflow: str, key: str, value: object, /) -> Recorded:
    """Answers a `run.awaiting(key, ...)` for which the workflow is waiting now.

    Use `signal` for an answer that may come before the workflow asks.

    Use this call for the signal of `saga.finish_on`. If it returns with a true `first`, then no
    cancellation, deadline, `timeout=` or failure undoes the saga, even if no worker is running. A
    joined client cannot read, and so cannot tell you that.

    While the workflow waits, both calls check your value's types, fields, choices, formats and
    bounds, up to four classes deep, and refuse a subclass whose fields would be dropped. Pydantic
    fields follow pydantic's coercion and aliases. If you deploy a new type for an open wait, run
    `durable wake ID` before you send it.

    Your own validators and patterns are not run on a dict. If they reject it later, the workflow
    fails with `NotParsed`, and you have to cancel it or fork it before the wait.

    Args:
        client: A store, or a client from `joined`.
        workflow: The id of the workflow.
        key: The name of the wait.
        value: The answer.

    Returns:
        The stored answer. `first` is false if another value was there before.

    Raises:
        NotAsked: The workflow does not wait under this key, or waits for another type. The error
            names the open waits. Or the wait is a `finish_on`, and a cancellation, the deadline or
            the failure of its saga has come first. Your value has no effect.
        NotEncodable: The store's codec cannot encode the value.
        Misconfigured: The store cannot know what the workflow waits for.

    Example:
        ```python
        await answer(store, "order/42", "approved", True)
        ```
    """
    refuse_real_store(client)
    workflow = as_name(workflow)
    key = as_name(key)
    listed = await status(client, workflow) if offers(client, Catalog) else None
    value = as_sent(client, value)
    awaited = _open_wait(listed, key)
    _check_answer(listed, awaited or key, value)
    may_be_late = awaited is None or await _check_before_write(client, workflow, key, awaited)
    await _note_if_failing(client, workflow, listed)
    name = awaited or key
    try:
        recorded = await client.arrive(workflow, name, value, asked=True)
    except NotAsked:
        if not await has_unknown_waits(client, listed):
            raise
        recorded = await client.arrive(workflow, key, value)
    if awaited is None and key == signal_of(key):
        name, recorded = await _answer_latest(client, workflow, key, value, recorded)
    recorded = first_by_value(client, value, recorded)
    if recorded.first and may_be_late:
        await _check_after_write(client, workflow, key, name)
    if recorded.first and can_read(client) and await was_shut_out(client, workflow, name):
        raise await _refusal_as_late(client, workflow, key, "its saga has failed")
    return recorded


async def _check_before_write(client: Client, workflow: str, key: str, wait: str) -> bool:
    """Refuses a late answer to a `finish_on`. Returns whether the write may still come too late.

    Only a worker knows whether a shield spares the wait. If one does, a stored answer would count
    although its sender was refused. Test: flow's `test_a_shield_takes_no_answer_that_was_refused`.

    Clauses: [RUN-SAGA-ANSWER]
    """
    if not can_read(client) or not await is_deciding(client, workflow, wait):
        return False
    if not (why := await why_too_late(client, workflow, wait, is_sent=False)):
        return True
    if await _outlasts_cancellation(client, workflow, wait):
        return False
    raise await _refusal_as_late(client, workflow, key, why)


async def _check_after_write(client: Client, workflow: str, key: str, wait: str) -> None:
    """Refuses an answer to a `finish_on` if a cancellation was stored just before it."""
    if not can_read(client) or not await is_deciding(client, workflow, wait):
        return
    if why := await why_too_late(client, workflow, wait, is_sent=True):
        raise await _refusal_as_late(client, workflow, key, why)


async def _outlasts_cancellation(store: Durable, workflow: str, wait: str) -> bool:
    """Returns whether a worker has raised `Cancelled` elsewhere, and has kept the wait open."""
    if keys.CANCELLED not in await load_at_least(store.checkpointer, workflow, [keys.CANCELLED]):
        return False
    listed = await status(store, workflow) if offers(store, Catalog) else None
    is_paused = listed is not None and listed.state in ("waiting", "sleeping")
    return is_paused and _open_wait(listed, wait) == wait


async def _refusal_as_late(store: Durable, workflow: str, key: str, why: str) -> NotAsked:
    listed = await status(store, workflow) if offers(store, Catalog) else None
    return NotAsked(workflow, key, None if listed is None else listed.state, problem=why)


async def _note_if_failing(client: Client, workflow: str, listed: Listed | None) -> None:
    """Tells a failing workflow's worker that this signal may be what wakes the workflow.

    A repeated signal adds no record, so the early retry would otherwise use up an attempt.

    Clauses: [RUN-WORK-ARRIVAL]
    """
    # Without a status, as without a catalog, go on only if the store can search for a record.
    # Loading the history would cost too much. [RUN-SIGNAL-COST]
    if listed is None:
        may_fail = can_read(client) and prefers(client.checkpointer, RecordSearch, to="load")
    else:
        may_fail = listed.state != "failed" and (listed.attempt or 1) > 1
    if may_fail:
        await note_repeats(client, [workflow])


async def _answer_latest(
    client: Client, workflow: str, key: str, value: object, recorded: Recorded
) -> tuple[str, Recorded]:
    """Answers the latest of several waits under one key, and returns its name and answer.

    `recorded` is the answer of the first of them. A joined client cannot list the open waits. But
    the store returns the record of each wait that has ended, and refuses the first wait that has
    not begun. [RUN-AWAIT-AGAIN]
    """
    latest = key
    with suppress(NotAsked, Misconfigured):
        for name in islice(wait_names(key), 1, None):
            recorded = await client.arrive(workflow, name, value, asked=True)
            latest = name
    return latest, recorded


async def _needs_answer(client: Client, listed: Listed | None, name: str) -> bool:
    """Returns whether the workflow can neither resume nor continue as new without this answer.

    That includes a wait that is timing out. A signal in the inbox could come between the worker's
    look and its write of the default, and its sender would take it for the first value.

    [RUN-SIGNAL-DEFAULT] A signal without `once` that loses to the default of its wait is not
        `first`. If the workflow waits for nothing else, one write decides between the two.
        Otherwise the sender of a signal after the deadline waits for a running worker's decision,
        for up to three seconds.
    """
    if listed is None or [(wait.kind, wait.key) for wait in listed.waiting] != [("value", name)]:
        return False
    if listed.state in ("waiting", "sleeping"):
        return True
    deadline = listed.waiting[0].due
    woken_at = {"due": listed.due, "running": listed.moved}.get(listed.state)
    if deadline is None or woken_at is None or woken_at < deadline or not can_read(client):
        return False
    key = signal_of(name)
    records = await _load_waits(client, listed.workflow, key)
    records = await _with_deadline_as_cancel(client, listed.workflow, key, records)
    has_rival = any(one.key in (key, CANCEL_MARK) for one in signals_in(records))
    return not has_rival and name not in records and keys.CANCEL not in records


def _deadline_of(listed: Listed | None, name: str | None) -> datetime | None:
    waits = () if listed is None else listed.waiting
    return next((wait.due for wait in waits if (wait.kind, wait.key) == ("value", name)), None)


async def _judge_against_default(
    durable: Durable, workflow: str, name: str, value: object
) -> Recorded | None:
    """Returns how an overdue wait has ended, or `None` if no worker has decided that yet.

    Writing the answer directly would decide it immediately. But by then the workflow may have read
    the signal and returned `Again`, and would get the value twice. [RUN-SIGNAL-DEFAULT]
    """
    for pause in _PAUSES:
        listed = await status(durable, workflow) if offers(durable, Catalog) else None
        records = await load_at_least(durable.checkpointer, workflow, [name, keys.CANCEL])
        if keys.CANCEL in records:  # the signal may be for the next run
            break
        if name in records:
            return first_by_value(durable, value, Recorded(records[name], False))
        if listed is None or listed.state != "running":
            break
        await sleep(pause)
    return None


def _open_wait(listed: Listed | None, key: str) -> str | None:
    """Returns the name of the wait for this key, if the workflow is known to wait."""
    waits = () if listed is None else listed.waiting
    names = (wait.key for wait in waits if wait.kind == "value")
    return next((name for name in names if key in (name, signal_of(name))), None)


async def _keep_signal(
    client: Client, workflow: str, key: str, value: object, once: str | None, awaited: str | None
) -> Recorded:
    """Puts a signal into the inbox, unless it is a repeat. Returns the value that comes first.

    `awaited` is the name of the open wait, if known. A full inbox still takes a signal for the open
    wait, or the workflow could never go on.

    [RUN-SIGNAL] A signal is kept until the workflow reads it, also across `Again` and while the
        workflow has failed, and answers one wait. A signal never starts a workflow. If the workflow
        already waits, a value of a wrong type is refused; a mistyped value sent earlier makes the
        attempt fail, and a corrected signal counts. Without `once`, a signal for a key already
        answered in the current iteration counts only for a later wait of the same iteration. With
        `once`, each id counts once, and signals for one key answer one wait each, in order.

    Example of RUN-SIGNAL: both signals are sent before the workflow waits for "approved". The wait
    returns `True`, and the second signal changes nothing.

        await signal(store, "order/42", "approved", True)
        await signal(store, "order/42", "approved", False)

    [RUN-SIGNAL-COST] On a store with `Excerpts` the sender of a signal loads no results of steps. A
        wait for a signal does not look at the signals for other keys.

    Raises: `NotAsked`, `NotEncodable`.
    """
    # a joined client can only write
    durable = client if can_read(client) else None
    message_id = None if once is None else signal_id(key, once)
    earlier: list[object] = []
    is_repeat = False
    has_id = once is not None
    if durable is not None:
        stored = as_stored(durable.checkpointer, workflow, key, value)
        if once is None:
            records = await _load_waits(durable, workflow, key)
            records = await _with_deadline_as_cancel(durable, workflow, key, records)
            is_for_next_run = _is_for_next_run(records, key)
            if key in records and not is_for_next_run:
                signals = signals_in(records)
                return await keep_late(durable, workflow, key, value, records, signals, awaited)
            # Repeats of a value get the same message id, and so do different values that are sent
            # concurrently. The store then keeps only one of them.
            earlier, cancellation = _values_since_cancel(records, key)
            number = position_of(stored, earlier)
            message_id = signal_id(key, records.get(keys.LIFE), number, *cancellation)
            # Mark the next run's first signal as having an id, or the restart may drop it as a
            # repeat of the cancelled run's answer.
            has_id = is_for_next_run and number == 0
            is_repeat = number < len(earlier)

    if awaited is None and not is_repeat:
        await check_room_for_signal(client, workflow, key)
    message = Signal(key, value, has_id).as_message()
    try:
        entry = await deliver_signal(client, durable, workflow, message, message_id)
    except NotAsked as refused:
        raise NotAsked(workflow, key, refused.state) from None
    except TooLarge as refused:
        raise TooLarge(refused.reason, workflow, key) from None
    kept = entry.value["value"] if is_dict(entry.value) else entry.value
    return first_by_value(client, value, Recorded(earlier[0] if earlier else kept, False))


def _is_for_next_run(records: Mapping[str, object], key: str) -> bool:
    """Returns whether a message with `start=` has followed a `cancel`. [RUN-SEND-AFRESH]

    If the key has got an answer since the `cancel`, a signal may be a repeat of that answer.
    """
    if entries_since_cancel(records).isdisjoint(calls_in(records)):
        return False
    return set(dropwhile(keys.CANCEL.__ne__, records)).isdisjoint(ended_waits(records, key))


def _values_since_cancel(records: Mapping[str, object], key: str) -> tuple[list[object], list[str]]:
    """Returns the values that a signal may repeat, and what identifies the last `cancel`, if any.

    The next run does not get the signals from before a `cancel`. [RUN-SEND-AFRESH]
    """
    signals = [one for one in signals_in(records) if one.key == key]
    if last_cancelled(records) is None:
        return [one.value for one in signals], []
    later = entries_since_cancel(records)
    kept = [one for one in signals if one.origin in later and not isinstance(one, LateSignal)]
    marks = [mark.origin for mark in cancel_marks(records)]
    return [one.value for one in kept], [keys.CANCEL, *marks]


async def _load_waits(durable: Durable, workflow: str, key: str) -> Mapping[str, object]:
    """Returns at least the signals for a key, and the deadlines and answers of the key's waits.

    Of a cancelled workflow it also returns the cancellations, and the messages with `start=`.
    """
    load = partial(load_waits, durable, workflow, key, [keys.LIFE, keys.STARTED, keys.CANCEL])
    texts = [*texts_of(key), CANCEL_MARK]
    records = await load(texts)
    if keys.CANCEL in records or any(one.key == CANCEL_MARK for one in signals_in(records)):
        return await load([*texts, "start"])
    return records


async def _with_deadline_as_cancel(
    durable: Durable, workflow: str, key: str, records: Mapping[str, object]
) -> Mapping[str, object]:
    """Returns the records as if a `cancel` had come before the first message after the deadline.

    A worker may notice the deadline only after that message and this signal. [RUN-SEND-LATE]
    """
    if start_note(records).deadline is None or not _has_value_for(records, key):
        return records
    checkpointer = durable.checkpointer
    if not calls_in(await load_at_least(checkpointer, workflow, [], mentioning=["start"])):
        return records
    history = await checkpointer.history(workflow)
    values = {name: written.value for name, written in history.items()}
    if last_cancelled(values) is not None and not is_cancelled_only_by_deadline(values):
        return records
    if (first_late := first_late_call(values, history)) is None:
        return records
    before = {name: values[name] for name in takewhile(first_late.__ne__, values)}
    return {**before, keys.CANCEL: OVERDUE, **values} if _has_value_for(before, key) else records


def _has_value_for(records: Mapping[str, object], key: str) -> bool:
    return key in records or any(one.key == key for one in signals_in(records))


def _check_answer(listed: Listed | None, key: str, value: object) -> None:
    """Refuses a value that a wait of the workflow could not read.

    Without a wait under the key, any value passes. [RUN-ANSWER-FIELDS]

    [RUN-ANSWER] `answer` refuses a value for which the workflow does not wait, and nothing changes.
        `answer` also refuses a value of another type than the workflow asks for, as far as the
        store shows the type. An answer that may arrive before the wait begins needs `signal`.

    Raises: `NotAsked`, `NotEncodable`.
    """
    if listed is None or listed.state in ("finished", "failed"):
        return
    for wait in listed.waiting:
        if (wait.kind, wait.key) == ("value", key):
            check_type(listed, key, value, wait.type)


def check_type(listed: Listed, key: str, value: object, wait_type: str) -> None:
    """Refuses a value that does not fit a `Wait.type`. Raises: `NotAsked`, `NotEncodable`."""
    plain_types, shape = split_type(wait_type)
    given = _plain_answer(listed.workflow, key, value)
    problem = ""
    if has_typed_keys(value) and _takes_text_keys(plain_types, shape):
        problem = f"it {TYPED_KEYS} for the wait"
    elif _has_type(given, plain_types):
        if shape is None and would_round(given) and not _takes_int(given, plain_types):
            shape = Shape(type="float")
        found = () if shape is None else problems(shape, given) or [*narrowed_parts([shape], value)]
        if not found:
            return
        problem = "; ".join(map(str, found[:_MAX_PROBLEMS]))
    shown = shortened(value)
    raise NotAsked(listed.workflow, key, listed.state, (key,), plain_types, shown, problem)


def _plain_answer(workflow: str, key: str, value: object) -> object:
    try:
        return without_metadata(plain(value))
    except NotEncodable as refused:
        raise NotEncodable(refused.reason, workflow, key) from None
    except Exception as refused:  # raised by a model's serializer
        reason, cause = redacted(refused, value), safe_cause(refused, value)
    # Raise outside the handler, because the caught error may quote the value and must not be
    # chained.
    raise NotEncodable(reason, workflow, key) from cause


def _has_type(given: object, wanted: str) -> bool:
    forms = {"", type(given).__name__}
    if type(given) is int:  # people write 1 for 1.0, and JavaScript always does
        forms |= {"float", f"{given}.0"}
    choices = wanted.split("|")
    return not forms.isdisjoint(choices) or as_choice(given) in choices


def _takes_text_keys(plain_types: str, shape: Shape | None) -> bool:
    if shape is None:
        return plain_types == "dict"
    return shape.get("type") == "dict" and "keys" not in shape


def _takes_int(given: object, wanted: str) -> bool:
    return not {"", "int", as_choice(given)}.isdisjoint(wanted.split("|"))
