"""Sends messages to a workflow's inbox: `send`, and `ask`, which waits for the reply.

`durable_flow.runtime.history.messages` has the other half: how a message and a reply are stored.
"""

import asyncio
import os
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from datetime import timedelta
from functools import partial
from typing import Unpack, overload

from durable_core import keys
from durable_core.codec import as_name, as_sent
from durable_core.contract import (
    Catalog,
    Client,
    Durable,
    Entry,
    Failed,
    Finished,
    QueueViews,
    offers,
)
from durable_core.engines.stores import can_read, clock_for_waits, load_at_least, look_up
from durable_core.engines.values import as_base
from durable_core.errors import Misconfigured, NoReply, NotAsked, NotEncodable, NotParsed, shortened
from durable_core.parsing import Parser, check_parser, parsed
from durable_flow.runtime._operations.carrying import context_for
from durable_flow.runtime._operations.envelopes import blaming
from durable_flow.runtime._operations.simulated import refuse_real_store
from durable_flow.runtime.client._inbox_limit import check_room_for_message
from durable_flow.runtime.client._manage import status
from durable_flow.runtime.client._result import result
from durable_flow.runtime.client._start import time_for
from durable_flow.runtime.history._context import with_context
from durable_flow.runtime.history._named_options import with_options
from durable_flow.runtime.history._replies import reply_key
from durable_flow.runtime.history._start_checks import describe_start, starter_of
from durable_flow.runtime.history.messages import NO_START, Envelope, is_envelope, open_envelope
from durable_flow.runtime.history.signals import is_signal
from durable_flow.runtime.history.starts import StartOptions

_TIMEOUT = timedelta(seconds=30)
_RECHECK = 2.0  # seconds between two checks for a deletion, of which no store notifies


async def send(
    client: Client,
    workflow: str,
    message: object,
    /,
    *,
    once: str | None = None,
    start: object = NO_START,
    **options: Unpack[StartOptions],
) -> None:
    """Adds a message to a workflow's inbox, for `run.receive`.

    A run remembers all its `once` ids. After `Again`, or in a new run of `start`, they may be
    forgotten after seven days, and they are deleted with the workflow. The runs of `start_next` do
    not share them. An entity of `durable_flow` remembers them until retention.

    With `start`, one id runs many times, and each run gets its own keys from `run.idempotency_key`.

    A cancellation or a deadline discards the unread messages and signals that came before it. To
    start over, send the message with `start` before any signals for the new run, and give those new
    `once` ids.

    Args:
        client: A store, or a client from `joined`.
        workflow: The id of the workflow.
        message: The message.
        once: An idempotency key: calls with the same one deliver one message.
        start: An input. In the same commit, a workflow that is unknown or has finished is started
            with this input. A new run replaces the records and the result of the last run. It also
            replaces the tags, but the stream keeps its entries.
        **options: With `start`, the options of `durable_flow.runtime.start` except `deadline`.

    Raises:
        NotAsked: The workflow has failed or, without `start`, is unknown or has finished. Or it is
            cancelled, and has not yet ended in another queue than `queue`.
        NotEncodable: The store's codec cannot encode the message, or the message is a dict with a
            key that marks a signal, such as "durable:signal".
        TooLarge: The message or the inbox exceeds a size limit.

    Example:
        ```python
        await send(store, "chat/1", "Hello", once=message_id)
        ```
    """
    await deliver(client, workflow, Envelope(as_sent(client, message), start), once, options)


@overload
async def ask[E](
    durable: Durable[E],
    workflow: str,
    message: object,
    /,
    *,
    once: str | None = None,
    timeout: timedelta = _TIMEOUT,
    start: object = NO_START,
    **options: Unpack[StartOptions],
) -> object: ...


@overload
async def ask[E, T](
    durable: Durable[E],
    workflow: str,
    message: object,
    /,
    *,
    returns: Parser[T],
    once: str | None = None,
    timeout: timedelta = _TIMEOUT,
    start: object = NO_START,
    **options: Unpack[StartOptions],
) -> T: ...


async def ask[E](
    durable: Durable[E],
    workflow: str,
    message: object,
    /,
    *,
    returns: Parser[object] = object,
    once: str | None = None,
    timeout: timedelta = _TIMEOUT,
    start: object = NO_START,
    **options: Unpack[StartOptions],
) -> object:
    """Sends a message, and waits until the workflow responds with `run.reply`.

    Retention deletes old replies, so after `Again` a much later repeat can time out each time.

    Args:
        durable: The store.
        workflow: The id of the workflow.
        message: The request, which the workflow reads with `run.receive`.
        returns: The type or parser of the reply. By default the reply is returned in the stored
            form.
        once: An idempotency key: calls with the same one deliver one message, and get one reply. So
            a corrected request needs a new key. Deleting the workflow deletes its replies.
        timeout: How long to wait for the reply.
        start: An input, to start the workflow unless already running, as in `send`.
        **options: With `start`, the options of `durable_flow.runtime.start` except `deadline`.

    Returns:
        The reply.

    Raises:
        NotAsked: The workflow is unknown, has finished or has failed, and nothing was delivered. Or
            the read that came to the request refused the type, and skipped the request.
        NoReply: The workflow ended, continued as new or was deleted without replying.
        TimeoutError: No reply arrived in time. The message stays delivered.
        NotEncodable: The store's codec cannot encode the message.
        NotParsed: `returns` refuses the reply.

    Example:
        ```python
        total = await ask(store, "cart/7", "book", returns=int, once=request_id)
        ```
    """
    workflow = as_name(workflow)
    once = as_name(once)
    if not hasattr(durable, "watch"):
        raise Misconfigured(
            f"ask() was given {shortened(durable)}, and needs a store: a workflow cannot reply to "
            "a message in an open transaction"
        )
    check_parser(returns)
    keys.check_once(once)
    keys.check_duration(timeout, "timeout")
    envelope = Envelope(as_sent(durable, message), start, request=once or os.urandom(16).hex())
    entry = await deliver(durable, workflow, envelope, once, options)
    reply_id = envelope.reply_id(workflow, entry.key)
    earlier = partial(_recorded_reply, durable, workflow, entry.key, once) if once else None
    reply = await _wait_for_reply(durable, workflow, reply_id, timeout, earlier)
    match reply:
        case Finished({"value": object() as value}):
            return parsed(workflow, entry.key, returns, value)
        case Finished({"refused": str(reason)}):
            raise NotAsked(workflow, state="running", problem=reason)
        case Finished({"dropped": str(end)}):
            raise NoReply(workflow, end)
        case _:
            raise TimeoutError(
                f"workflow {workflow!r} has not replied within {timeout}. It keeps the message: "
                "an ask() that is repeated with the same once= waits for the same reply"
            )


async def deliver(
    client: Client,
    workflow: str,
    envelope: Envelope,
    once: str | None,
    options: StartOptions,
    marks: Mapping[str, object] | None = None,
    *,
    needs_room: bool = True,
) -> Entry[object]:
    """Adds a message to an inbox, wrapped only if necessary, and returns the entry.

    `marks` go into the note of a start, or without a start beside the wrapped message.

    [RUN-SEND-START] With `start`, one commit starts an unknown or finished workflow, and delivers
        the message. Each run has separate idempotency keys and ids from `child_id`, also after a
        deletion. But a message that has created the workflow, and creates it again with the same
        `once`, gets the same ones.
    """
    refuse_real_store(client)
    workflow = as_name(workflow)
    once = as_name(once)
    message = envelope.message
    if is_signal(as_base(message)):
        reason = "a dict with the key 'durable:signal' or 'durable:signals' is reserved for signals"
        raise NotEncodable(reason, workflow, keys.INBOX)
    if options.get("deadline") is not None:
        # A run that begins for an unread message would inherit the deadline of the run before it.
        raise TypeError(
            f"the message to workflow {workflow!r} was given deadline=, which cannot apply to "
            "each run that a message starts: give run.receive() a timeout"
        )
    if needs_room:
        await check_room_for_message(client, workflow)
    if envelope.start is not NO_START:
        now = await time_for(client, options)
        start = describe_start(workflow, envelope.start, options, by_message=True, now=now)
        starter = starter_of(client, "start= with a message")
        # With `start`, only an entity passes `marks`, and its workflows never change queues.
        if start.queue and not marks:
            await _check_queue(client, workflow, start.queue)
        context = context_for(workflow)
        note = with_context(start.note, context)
        start = replace(start, note={**note, **marks} if marks else note)
        record = with_context(envelope.as_record(), context)
        record = with_options(record, start, options)
        with blaming(client, workflow, {keys.INPUT: envelope.start, keys.INBOX: message}):
            return await starter.deliver_or_start(start, record, once=once)
    if options:
        raise TypeError(
            f"the message to workflow {workflow!r} was given {next(iter(options))}=, which is "
            "not an option of a message without start="
        )
    if marks or envelope.request or is_envelope(as_base(message)):
        message = {**envelope.as_record(), **(marks or {})}
    with blaming(client, workflow, {keys.INBOX: envelope.message}):
        return await client.deliver(workflow, message, once=once, asked=True)


async def _check_queue(client: Client, workflow: str, queue: str) -> None:
    """Refuses a message whose run would begin in the queue of a cancelled run.

    [RUN-SEND-QUEUE] A message with `start` and `queue` raises `NotAsked`, and is not delivered, if
        the workflow is cancelled, has not ended, and is listed in another queue.

    A client that cannot see that, such as a joined one, leaves it to [RUN-SEND-QUEUE-LATE].
    """
    if not (can_read(client) and offers(client, Catalog) and offers(client, QueueViews)):
        return
    try:
        records = await load_at_least(client.checkpointer, workflow, [keys.CANCEL, keys.OUTCOME])
    except NotParsed:  # a sender's codec need not be able to read the records
        return
    if keys.CANCEL not in records or keys.OUTCOME in records:
        return
    listed = await look_up(client.in_queue(queue), workflow)
    if listed is not None and listed.other_queue and listed.state != "finished":
        problem = (
            f"it is cancelled, but has not ended in the queue {listed.other_queue!r}, so its next "
            f"run cannot have queue={queue!r}. Wait for its result and send the message again, or "
            "give each run its own id"
        )
        raise NotAsked(workflow, state=listed.state, problem=problem)


async def _wait_for_reply[E](
    durable: Durable[E],
    workflow: str,
    reply_id: str,
    timeout: timedelta,
    earlier: Callable[[], Awaitable[Finished[object] | None]] | None,
) -> Finished[object] | Failed | None:
    """Returns the outcome that holds the reply, or `None` after the timeout.

    `earlier` looks for a reply that retention has deleted. It is called once, at the first recheck.

    [RUN-ASK] The caller gets the value of the first `run.reply` to the caller's message. A repeat
        with the same `once` delivers nothing and gets the same reply: also after `Again`, and after
        the workflow has ended. If the workflow ends or is deleted without replying, `NoReply` is
        raised. Once retention has deleted a reply, a repeat gets it only from the run that gave it.
    """
    monotonic = clock_for_waits(durable)
    until = monotonic() + timeout.total_seconds()
    while (left := until - monotonic()) > 0:
        wait = timedelta(seconds=min(left, _RECHECK))
        reply = await _watch(durable, workflow, reply_id, wait)
        if reply is not None:
            return reply
        end = await _end_of(durable, workflow)
        # The workflow may have replied just before its end, so check once more.
        if (reply := await durable.result(reply_id)) is not None:
            return reply
        if earlier is not None and (reply := await earlier()) is not None:
            return reply
        earlier = None
        if end:
            raise NoReply(workflow, end)
    return None


async def _recorded_reply[E](
    durable: Durable[E], workflow: str, entry: str, request: str
) -> Finished[object] | None:
    """Returns the answer to a request from the workflow's history, in the form of a reply."""
    replied, refused = reply_key(entry), keys.REFUSED + entry
    try:
        records = await load_at_least(durable.checkpointer, workflow, [entry, replied, refused])
    except NotParsed:  # a store without `Excerpts` decodes all records, and any may fail
        return None
    # After a deletion, a new workflow with this id may have another caller's request under the same
    # key.
    if open_envelope(records.get(entry)).request != request:
        return None
    if refused in records:
        return Finished({"refused": records[refused]})
    return Finished({"value": records[replied]}) if replied in records else None


async def _watch[E](
    durable: Durable[E], workflow: str, reply_id: str, wait: timedelta
) -> Finished[object] | Failed | None:
    """Waits for the reply or the end of the workflow, and returns a reply that comes first."""
    replied = asyncio.ensure_future(_outcome_within(durable, reply_id, wait))
    ended = asyncio.ensure_future(_outcome_within(durable, workflow, wait))
    try:
        await asyncio.wait((replied, ended), return_when=asyncio.FIRST_COMPLETED)
    finally:
        replied.cancel()
        ended.cancel()
        await asyncio.wait((replied, ended))
    if not ended.cancelled():
        ended.result()  # raises the task's error, if any
    return None if replied.cancelled() else replied.result()


async def _outcome_within[E](
    durable: Durable[E], workflow: str, wait: timedelta
) -> Finished[object] | Failed | None:
    """Waits up to `wait` for a workflow's outcome, and returns it as stored.

    Parsing it, as `result` does, would drop the metadata of a typed value.
    """
    if (ended := await durable.result(workflow)) is not None:
        return ended
    await durable.watch(workflow, wait)
    return await durable.result(workflow)


async def _end_of[E](durable: Durable[E], workflow: str) -> str:
    """Returns how a workflow has ended, or returns "" while a reply may still come."""
    match await result(durable, workflow):
        case Finished():
            return "has finished"
        case Failed(reason, cancelled):
            return f"{'was cancelled' if cancelled else 'has failed'} ({reason or 'no reason'})"
        case None:
            is_gone = offers(durable, Catalog) and await status(durable, workflow) is None
            return "was deleted" if is_gone else ""
