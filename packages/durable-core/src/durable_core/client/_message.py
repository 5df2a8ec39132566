"""The client's half of a message: see `durable_core.history.messages` for how it is stored.

[RUN-SEND-START] With `start`, one commit starts a workflow that is unknown or has finished, and
    delivers the message. Each run has its own idempotency keys and ids from `child_id`.
"""

from durable_core import keys
from durable_core._values.subclasses import as_base, as_name
from durable_core.backend.deprecation import current_store
from durable_core.client._inbox_limit import check_room_for_message
from durable_core.client._start import time_for
from durable_core.contract import Catalog, Client, Entry
from durable_core.errors import NotEncodable
from durable_core.history.messages import NO_START, Envelope, is_envelope, replies_of
from durable_core.history.signals import is_signal
from durable_core.history.starts import StartOptions, describe_start, starter_of


async def deliver(
    client: Client, workflow: str, envelope: Envelope, once: str | None, options: StartOptions
) -> Entry[object]:
    """Adds a message to an inbox, wrapped only if it has to be, and returns its entry."""
    workflow = as_name(workflow)
    once = as_name(once)
    message = envelope.message
    if is_signal(as_base(message)):
        reason = "a dict with the key 'durable:signal' or 'durable:signals' is reserved for signals"
        raise NotEncodable(reason, workflow, keys.INBOX)
    if options.get("deadline") is not None:
        # a run that begins for an unread message would have the deadline of the run before it
        raise TypeError(
            f"the message to workflow {workflow!r} was given deadline=, which cannot apply to "
            "each run that a message starts: give run.receive() a timeout"
        )
    await check_room_for_message(client, workflow)
    if envelope.start is not NO_START:
        now = await time_for(client, options)
        start = describe_start(workflow, envelope.start, options, by_message=True, now=now)
        starter = starter_of(client, "start= with a message")
        return await starter.deliver_or_start(start, envelope.as_record(), once=once)
    if options:
        raise TypeError(
            f"the message to workflow {workflow!r} was given {next(iter(options))}=, which is "
            "not an option of a message without start="
        )
    if envelope.request or is_envelope(as_base(message)):
        message = envelope.as_record()
    return await current_store(client).deliver(workflow, message, once=once, asked=True)


async def delete_replies(client: Client, workflow: str) -> None:
    """Deletes the replies of a workflow, if the store can list them."""
    if not isinstance(client, Catalog):
        return
    prefix = replies_of(workflow)
    while replies := await current_store(client).workflows(prefix=prefix):
        for reply in replies:
            await client.delete(reply.workflow)
