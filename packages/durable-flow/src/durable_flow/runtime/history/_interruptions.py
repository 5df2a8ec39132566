"""How the attempts are stored that ended without a result or a failure. [RUN-WORK-CUT-OFF]"""

from dataclasses import dataclass
from datetime import datetime
from typing import Literal, cast

from durable_core import keys

type Cause = Literal["shutdown", "cancel", "budget", "workflow", "raised"]
"""What has ended an attempt.

"workflow" means that the workflow cancelled the step's task, and "raised" that the step function
raised an error that has no record. These two are stored only for a step with `count_lost`, to
explain why its attempt has a start marker and no end.
"""

_SUFFIX = ", interrupted"


@dataclass(frozen=True, slots=True)
class Interrupted:
    """An attempt of a step that ended without a result or a failure.

    `position` is the number that its `again:` record would have had if it had failed.
    """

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
    """Returns the key for one turn's interrupted attempts. Every release skips its prefix."""
    return f"{keys.BEGAN}{token}{_SUFFIX}"


def is_interruptions_key(key: str) -> bool:
    """Returns whether a key is from `interruptions_key`."""
    return key.startswith(keys.BEGAN) and key.endswith(_SUFFIX)


def read_interruptions(key: str, record: object) -> list[Interrupted]:
    """Returns the interrupted attempts in a record, or an empty list for any other record."""
    if not is_interruptions_key(key) or not isinstance(record, list):
        return []
    # The cast holds because `Interrupted.as_record` wrote the items.
    items = cast("list[tuple[str, int, Cause, str, str]]", record)
    moment = datetime.fromisoformat
    return [
        Interrupted(step, position, cause, moment(began), moment(ended))
        for step, position, cause, began, ended in items
    ]
