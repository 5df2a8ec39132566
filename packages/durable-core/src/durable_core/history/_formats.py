"""Signals, messages, outcomes and idempotency keys, as every engine has to write and read them."""

from collections.abc import Iterator
from typing import Protocol
lazy import hashlib

from durable_core import keys
from durable_core.contract import Failed, Finished

SIGNAL = "durable:signal"
"""In an entry of the inbox: the key of the wait that the entry answers."""
CARRIER = "durable:signals"
"""In an entry of the inbox: signals that outlive a restart. Beside an empty one, a late signal."""
MESSAGE = "durable:message"
"""In an entry of the inbox: a wrapped message, which may ask for a reply or start a run."""


class History(Protocol):
    """A workflow's values by key, in the order of recording. Any `Mapping` is a history."""

    def __contains__(self, key: str, /) -> bool: ...

    def __getitem__(self, key: str, /) -> object: ...

    def __iter__(self) -> Iterator[str]: ...


def count_numbered(records: History, prefix: str, suffix: str = "") -> int:
    """Returns how many records there are of a series, whose keys have a number from 1."""
    count = 0
    while f"{prefix}{count + 1}{suffix}" in records:
        count += 1
    return count


def step_line(step: str) -> str:
    """Returns the line that ends the traceback of a failed step."""
    return f"in step '{step}'\n"


def signal_entry(key: str, value: object, has_id: bool) -> dict[str, object]:
    """Returns the entry of the inbox that answers a wait."""
    return {SIGNAL: key, "value": value, "has_id": has_id}


def signal_id(*parts: object) -> str:
    """Returns the `once` of a signal, by which the store keeps one of several repeats."""
    return f"signal:{hashlib.sha256(repr(parts).encode()).hexdigest()}"


def idempotency_key(workflow: str, key: str, life: object = None) -> str:
    """Returns the same digits on every replay. `life` tells the iterations of an id apart."""
    identity = f"{'' if life is None else f'{life}/'}{len(workflow)}:{workflow}{key}"
    return hashlib.sha256(identity.encode()).hexdigest()


def read_outcome(record: object) -> Finished[object] | Failed:
    """Reads the value of the `outcome:` record: `Failed` if the workflow was cancelled."""
    match record:
        case {keys.CANCELLED: str(reason)}:
            return Failed(reason, cancelled=True)
        case _:
            return Finished(record)
