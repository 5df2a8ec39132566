"""How the attempts are stored that ended without a result or a failure. [RUN-WORK-CUT-OFF]"""

from dataclasses import dataclass
from datetime import datetime
from typing import Literal, cast

from durable_core import keys

type Cause = Literal["shutdown", "cancel", "budget", "workflow", "raised"]
"""What has ended an attempt. The last two are noted only with `count_lost`, to explain its marker:
the workflow has cancelled the step's task, or the function has raised an error that has no record.
"""

_SUFFIX = ", interrupted"


@dataclass(frozen=True, slots=True)
class Interrupted:
    """One such attempt. `position` is the one that its failure would have had."""

    step: str
    position: int
    cause: Cause
    began: datetime
    ended: datetime

    def as_record(self) -> list[object]:
        """Returns an item of the list to record under `interruptions_key`."""
        times = self.began.isoformat(), self.ended.isoformat()
        return [self.step, self.position, self.cause, *times]


def interruptions_key(token: int) -> str:
    """Returns the key for the attempts of one turn. Every release passes over its prefix."""
    return f"{keys.BEGAN}{token}{_SUFFIX}"


def is_interruptions_key(key: str) -> bool:
    """Returns whether a key is from `interruptions_key`."""
    return key.startswith(keys.BEGAN) and key.endswith(_SUFFIX)


def read_interruptions(key: str, record: object) -> list[Interrupted]:
    """Returns the attempts in a record, or none if the record is of another kind."""
    if not is_interruptions_key(key) or not isinstance(record, list):
        return []
    items = cast("list[tuple[str, int, Cause, str, str]]", record)  # as `as_record` wrote them
    moment = datetime.fromisoformat
    return [
        Interrupted(step, position, cause, moment(began), moment(ended))
        for step, position, cause, began, ended in items
    ]
