"""The calls with fixed arguments, which the suite cancels, races, and loses the replies of."""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import timedelta
from enum import Enum, auto
from typing import Literal

AT_ONCE = timedelta(milliseconds=1)  # a delay that has passed before the test looks at the workflow

Scene = Literal[
    "running",
    "filled",
    "released",
    "taken over",
    "woken",
    "due",
    "waiting",
    "failed",
    "finished",
    "deleted",
    "tagged",
    "paused",
    "announced",
    "in a slot",
    "in a kept slot",
    "at a full limit",
    "admitted",
    "in a wait list",
    "behind another step",
    "due amid others",
    "due while held",
    "due after its end",
    "backing off",
    "expired",
    "asking",
    "furnished",
    "long",
]
"""The state of the workflow before the call."""


class Own(Enum):
    """A placeholder in an example, for a value of the workflow that the test creates.

    The workflow's id is also the name of its limit, counter, worker and paused queue.
    """

    ID = auto()
    TURN = auto()
    HOLDER = auto()
    DELIVERY = auto()
    DUE = auto()
    CLAIMED_AT = auto()
    START = auto()
    STARTS = auto()
    SLOTS = auto()
    SEVERAL_SLOTS = auto()
    KEPT_SLOT = auto()
    EFFECT = auto()
    FINISHED = auto()
    IDS = auto()
    LATER = auto()
    VALUE = auto()
    VALUES = auto()
    RECORDS = auto()
    BATCH = auto()

    def __repr__(self) -> str:
        return self.name.lower()


WITH_A_VALUE = (Own.VALUE, Own.VALUES, Own.RECORDS, Own.START, Own.STARTS, Own.BATCH, Own.EFFECT)
"""The arguments that a test can make large."""


@dataclass(frozen=True)
class Example:
    """The arguments of a call, and the workflow states (`scenes`) in which it is made."""

    args: tuple[object, ...]
    options: Mapping[str, object]
    scenes: tuple[Scene, ...]
