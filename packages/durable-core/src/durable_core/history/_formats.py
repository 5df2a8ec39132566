"""Messages, outcomes and idempotency keys, as every engine has to write and read them."""

from collections.abc import Iterator
from typing import Protocol
lazy import hashlib

from durable_core import keys
from durable_core.contract import Failed, Finished

MESSAGE = "durable:message"
"""The key of the envelope around an inbox message, which may ask for a reply or start a run."""
IN_HANDLER = "life:in-handler:"
"""Followed by a name: that step or child runs in the handler of the workflow's own exception.

The value is true if no replay has to reach the call: it is inside a step, or only reports.
"""
FORCED = f"{keys.ENDED}durable:revive/force/"
"""Followed by an id: an operator lets the workflow go on without the records before this one."""
BACKOFF = "life:backoff:"
"""Followed by a number: a worker of flow has noted when a failed workflow is retried."""
SAGA_SIGNS = "life:saga-entered:1", "durable:undoing 1", "life:saga-open:1", "life:saga-abandoned:1"
"""A history with a saga has one of these records."""
POSTPONED = "no function called"
"""Begins the reason that a worker stores if it lacks the function of a workflow.

Do not reword it: a catalog keeps nothing else about a postponement, and released workers read it.
"""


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


def step_in_trace(trace: str) -> str | None:
    """Returns the step that the last line of a traceback names, if any."""
    line = trace.removesuffix("\n").rpartition("\n")[2]
    step = line.partition("'")[2].removesuffix("'")
    return step if step_line(step) == f"{line}\n" else None


def idempotency_key(workflow: str, key: str, life: object = None) -> str:
    """Returns 64 hex digits that are the same on every replay.

    `life` is the value of the record `keys.LIFE`, which differs between the iterations of an id.
    """
    identity = f"{'' if life is None else f'{life}/'}{len(workflow)}:{workflow}{key}"
    return hashlib.sha256(identity.encode()).hexdigest()


def read_outcome(record: object) -> Finished[object] | Failed:
    """Reads the value of the `outcome:` record: `Failed` if the workflow was cancelled."""
    match record:
        case {keys.CANCELLED: str(reason)}:
            return Failed(reason, cancelled=True)
        case _:
            return Finished(record)
