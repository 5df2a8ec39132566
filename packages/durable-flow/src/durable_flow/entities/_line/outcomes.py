"""How the work of a line ends, for the worker to act on."""

from typing import NamedTuple

from durable_core.contract import Wait


class LineRestart(NamedTuple):
    """A line begins again, with an input to which no size limit applies.

    `handled` is the key of the last message that has had its turn, or an empty text.
    """

    memory: object
    handled: str


class LineEnd(NamedTuple):
    """A line finishes, unless it has a message after `handled`."""

    handled: str


type LineOutcome = Wait | LineRestart | LineEnd
