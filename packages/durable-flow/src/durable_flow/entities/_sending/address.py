"""`Address`: the ids of an entity's keys and requests, and how a message gets to a key.

[RUN-ENTITY-HIDDEN] If the codec hides values, nothing that is stored in the clear depends on a
    message. So the inbox also drops a different message with a used `once`, for as long as it
    knows that `once`, even if the request has been deleted. `send` logs that in place of the line.
    A joined client notices it only while the line still has the first message.
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import cast

from durable_core import keys
from durable_core.contract import Client, Entry
from durable_core.errors import Misconfigured, shortened
from durable_core.history.sealing import Sealer
from durable_flow.entities._records.forms import ONCE, Message, line_id
from durable_flow.entities._records.roles import LINE_NOTE
from durable_flow.entities._sending.messages import Messages, as_text, digest
from durable_flow.entities._sending.queues import queue_for_new_key, queue_of
from durable_flow.entities._sending.undo_sends import write_for_undo
from durable_flow.runtime._interface.clients import blaming, deliver
from durable_flow.runtime._interface.steps import attempting
from durable_flow.runtime.history.messages import Envelope
from durable_flow.runtime.history.starts import StartOptions
from durable_flow.workflows import Key
from durable_flow.workflows._keys import id_of

# The most bytes in the id of a key. The other 100 are for the suffix of a timer's request.
_MOST_FOR_LINE = keys.MAX_BYTES - 100


@dataclass(frozen=True, slots=True)
class Letter:
    """A checked message for one key."""

    line: str
    once: str
    message: Message
    queue: str | None
    # A key's message to itself is exempt from the backlog limit: only that key can make room.
    is_to_itself: bool = False

    @property
    def request(self) -> str:
        """The id of the request that handles the message."""
        return f"{self.line}/{self.once}"

    async def post(
        self,
        client: Client,
        *,
        is_new: bool = False,
        check: Callable[[Entry[object]], Awaitable[None]] | None = None,
    ) -> str:
        """Adds the message to the key's inbox, and returns the record key of the entry.

        This starts the key's workflow if need be. The inbox drops a repeat, since retention could
        otherwise delete the first message's request while the repeat waits. `is_new` sends a repeat
        all the same. `check` gets the entry that the store has returned.
        """
        inbox_id = None if is_new else self._inbox_id(client)
        envelope = Envelope({ONCE: self.once, "message": self.message}, start=None)
        queue = self.queue
        if queue is None and attempting.get() is not None:
            queue = await queue_for_new_key(client, self.line)

        async def write(store: Client) -> Entry[object]:
            options: StartOptions = {"queue": queue}
            if queue is None and store is not client:
                options["queue"] = queue_of(client)
            with blaming(store, self.line, {keys.INBOX: self.message["value"]}):
                return await deliver(
                    store,
                    self.line,
                    envelope,
                    inbox_id,
                    options,
                    LINE_NOTE,
                    needs_room=not self.is_to_itself,
                )

        entry = await write_for_undo(client, write)
        if check is not None:
            await check(entry)
        return entry.key

    def _inbox_id(self, client: Client) -> str:
        """Returns the id by which the inbox drops repeats.

        It covers the content, so a different message with the same `once` gets in, and is logged.
        """
        # The id is stored unencrypted, so it must not depend on the message. [RUN-ENTITY-HIDDEN]
        if Sealer.of(client).hides_values:
            return digest(self.once)
        return digest(self.once) + digest(as_text(self.message))


class Address:
    """Checks what a sender gives to one entity."""

    def __init__(self, name: str, queue: str | None, messages: Messages) -> None:
        self.name: str = name
        self.queue: str | None = queue
        self.messages: Messages = messages

    def line(self, key: Key) -> str:
        """Returns the id of a key's workflow. Raises: `TypeError`, `ValueError`."""
        line = line_id(self.name, id_of(self.name, key).partition("/")[2])
        if (size := len(line.encode())) > _MOST_FOR_LINE:
            raise ValueError(
                f"the key {shortened(key)} of entity {self.name!r} makes an id of {size} bytes, "
                f"and the limit is {_MOST_FOR_LINE}: use a hash of the key"
            )
        return line

    def request(self, key: Key, once: Key) -> str:
        """Returns the id of a request. Raises: `Misconfigured`, `TypeError`, `ValueError`."""
        is_id = isinstance(cast("object", once), Key) and not isinstance(once, bool)
        if not is_id or once == "":
            raise Misconfigured(
                f"entity {self.name!r} was given once={shortened(once)}: pass the id of the event "
                "or the click, as a str, an int or a UUID"
            )
        text = id_of(self.name, once).partition("/")[2]
        request = f"{self.line(key)}/{text}"
        keys.check_workflow(request)
        return request

    def letter(self, key: Key, message: object, once: Key, *, is_passed_on: bool = False) -> Letter:
        """Checks a message, its key and its `once`.

        `is_passed_on` is for a message of `then`. That may be nested deeper than the usual limit,
        because it may wrap a message that was accepted.
        """
        name, text, once = self.request(key, once).split("/", 2)
        line = f"{name}/{text}"
        stored = self.messages.wrap(line, message, limits_nesting=not is_passed_on)
        return Letter(line, once, stored, self.queue)
