"""Tells a sender of a different message that the inbox has dropped for its `once`.

Where the codec hides values, the inbox's id does not depend on the message, so the line never sees
such a message. The sender has the codec, and compares instead. [RUN-ENTITY-HIDDEN]
"""

from contextlib import suppress
from typing import Never, cast

from durable_core import keys
from durable_core.codec import coding_of
from durable_core.contract import Checkpointer, Client, Entry
from durable_core.engines.stores import can_read, load_at_least
from durable_core.history.sealing import Sealer
from durable_flow.entities._records.forms import Message, RequestInput
from durable_flow.entities._sending.address import Letter
from durable_flow.entities._sending.messages import Messages
from durable_flow.runtime.events import log
from durable_flow.runtime.history.messages import open_envelope


async def warn_if_dropped(
    client: Client, letter: Letter, messages: Messages, entry: Entry[object]
) -> None:
    """Compares a message that was posted with the first one that had its `once`."""
    coding = coding_of(client)
    if coding is None or not Sealer(coding).hides_values:
        return
    with suppress(Exception):  # the send has succeeded, whatever becomes of its warning
        first = await _first_message(client, letter, entry)
        if first is None:
            log.warning(
                "%s: this once= was used, and its request is deleted. If this message is a "
                "different one, it is ignored: give it its own once=",
                letter.request,
            )
        elif not messages.are_equal(first, cast("Message", coding.roundtrip(letter.message))):
            log.warning("%s: ignores a different message with the same once=", letter.request)


async def _first_message(client: Client, letter: Letter, entry: Entry[object]) -> Message | None:
    """Returns the first message that had this `once`, or `None` if it is no longer stored.

    Once the inbox entry is removed, the store returns the sender's own value for it. The first
    message is then read from its request.
    """
    if can_read(client) and not await _has_record(client.checkpointer, letter.line, entry.key):
        request = await load_at_least(client.checkpointer, letter.request, [keys.INPUT])
        return cast("RequestInput", request.get(keys.INPUT, {})).get("message")
    # The value has the form that `Letter.post` gives it.
    return cast("dict[str, Message]", open_envelope(entry.value).message)["message"]


async def _has_record(checkpointer: Checkpointer[Never], workflow: str, key: str) -> bool:
    return key in await load_at_least(checkpointer, workflow, [key])
