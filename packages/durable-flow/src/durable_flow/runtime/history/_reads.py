"""What a pass records about the messages and the signals that it has read.

`read:<call>` has the key of the last message that the call has read, or `None` if it found none.
A fork copies it.

A signal may be stored before calls that precede its wait. `life:asked:<wait>` then lists the
records of those calls, so that a fork can tell which records came before the wait.
"""

from typing import cast

from durable_core import keys
from durable_core.engines.records import History


def last_read(records: History, call: str) -> str:
    """Returns the inbox key of the last message that a call has read. It must have read one."""
    return str(records[keys.READ + call])


def is_empty_read(record: object) -> bool:
    """Returns whether a `read:` record says that the call has found no message."""
    return record is None


def noted_before_wait(records: History, wait: str) -> list[str] | None:
    """Returns the keys that were stored after a wait's signal but before the wait, if recorded."""
    if keys.ASKED + wait not in records:
        return None
    return cast("list[str]", records[keys.ASKED + wait])  # a pass writes a list of keys
