"""The names of the waits for one signal. [RUN-AWAIT-AGAIN]

A key has one record, and the first wait has taken the record. So each *later wait* for the same
signal has a separate name, such as `approved (durable:wait 2)`. `durable_signal` in SQL knows this
form too.
"""

import re
from collections.abc import Container, Iterator
from itertools import count, takewhile

from durable_core.history._formats import History
from durable_core.keys import MAX_BYTES

_LATER = re.compile(r"(.+) \(durable:wait \d+\)", re.DOTALL)


def wait_name(key: str, number: int) -> str:
    """Returns the name of a wait for a signal. The first has the number 1."""
    return key if number == 1 else f"{key} (durable:wait {number})"


def wait_names(key: str) -> Iterator[str]:
    """Yields the names of the waits for a signal, as long as a store can hold them."""
    names = (wait_name(key, number) for number in count(1))
    return takewhile(lambda name: name == key or len(name.encode()) <= MAX_BYTES, names)


def signal_of(name: str) -> str:
    """Returns the key under which clients answer the wait of this name."""
    later = _LATER.fullmatch(name) if name.endswith(")") else None
    return name if later is None else later[1]


def ended_waits(records: History | Container[str], key: str) -> list[str]:
    """Returns the names of the waits for a signal that have a record, in order."""
    return list(takewhile(records.__contains__, wait_names(key)))


def next_wait(records: History, key: str) -> str:
    """Returns the name of the first wait for a signal that has no record."""
    return wait_name(key, len(ended_waits(records, key)) + 1)
