"""What a pass records of the messages and the answers that it has read.

`read:<call>` has the key of the last message that the call has read, or `None` if it found none.
An answer may be stored before calls that precede its wait, and `life:asked:<wait>` then lists the
records of those calls. A fork copies the first, and uses the second to find its place.
"""

from typing import cast

from durable_core import keys
from durable_core.engines.records import History


def last_read(records: History, call: str) -> str:
    """Returns the key of the last message of a read that has found any."""
    return str(records[keys.READ + call])


def is_empty_read(record: object) -> bool:
    """Returns whether a `read:` record says that the call has found no message."""
    return record is None


def noted_before_wait(records: History, wait: str) -> list[str] | None:
    """Returns the keys that follow an answer and precede its wait; `None` if no pass noted any."""
    if keys.ASKED + wait not in records:
        return None
    return cast("list[str]", records[keys.ASKED + wait])  # as the pass wrote it
