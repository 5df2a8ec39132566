"""How a message that asks for a reply or may start a run is stored, and where the reply is.

Such a message is wrapped in a dict in the inbox. For the engine and for tools that read a history.
`durable_flow.runtime.client._message` has the other half: how a message is sent.

A reply is the outcome of a separate, finished workflow, which never runs. So a reply outlives
`Again` and the stream, is read in constant time, wakes the waiting caller, and expires like other
workflows. The outcome is `{value}`, or from the engine `{refused}` with a reason or `{dropped}`
with an ending.
"""

from typing import Final

from durable_core.contract import Value
from durable_core.engines.records import MESSAGE as _MESSAGE
from durable_core.engines.values import is_dict
from durable_core.keys import REPLY

__all__ = [
    "NO_START",
    "Envelope",
    "is_envelope",
    "message_in",
    "open_envelope",
    "replies_of",
]


class _NoStart:
    def __repr__(self) -> str:
        return "NO_START"


NO_START: Final[object] = _NoStart()
"""The default of `start=`. It cannot be `None`, which is a valid input."""


class Envelope(Value):
    """A message, as it is stored in an inbox.

    Attributes:
        message: What was sent.
        start: The input of the run that the message starts if need be.
        request: The id of its request, if the sender waits for a reply.
    """

    message: object
    start: object = NO_START
    request: str = ""

    def as_record(self) -> dict[str, object]:
        """Returns the entry for the inbox."""
        record = {_MESSAGE: self.message}
        if self.start is not NO_START:
            record["start"] = self.start
        if self.request:
            record["request"] = self.request
        return record

    def reply_id(self, workflow: str, entry: str) -> str:
        """Returns the id of the reply, given the key of the message in the workflow's inbox."""
        return replies_of(workflow) + _digest(entry + self.request)


def is_envelope(record: object) -> bool:
    """Returns whether a value of the inbox is a wrapped message."""
    return is_dict(record) and _MESSAGE in record


def open_envelope(record: object) -> Envelope:
    """Reads a value of the inbox, wrapped or not."""
    if not is_dict(record) or _MESSAGE not in record:
        return Envelope(record)
    return Envelope(record[_MESSAGE], record.get("start", NO_START), str(record.get("request", "")))


def message_in(record: object) -> object:
    """Returns the message in a value of the inbox, as `open_envelope` does, at less cost."""
    return record[_MESSAGE] if is_dict(record) and _MESSAGE in record else record


def replies_of(workflow: str) -> str:
    """Returns how the ids of one workflow's replies begin."""
    return f"{REPLY}{_digest(workflow)}/"


def _digest(text: str) -> str:
    import hashlib  # imported here, since it loads slower than the whole client and few need it

    return hashlib.sha256(text.encode()).hexdigest()[:32]
