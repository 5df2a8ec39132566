"""How a pass of a key's workflow ends, for the worker to act on."""

from typing import NamedTuple

from durable_core.contract import Wait


class LineRestart(NamedTuple):
    """The key's workflow restarts, with `memory` as its input, to which no size limit applies.

    `handled` is the record key of the last message that was taken from the inbox, or "".
    """

    memory: object
    handled: str


class LineEnd(NamedTuple):
    """The key's workflow finishes, unless its inbox has a message after `handled`."""

    handled: str


type LineOutcome = Wait | LineRestart | LineEnd
