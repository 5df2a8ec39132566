"""What a retry of a failed workflow may withdraw, and the requests for one.

| Key | Written by | Says |
| --- | --- | --- |
| `ended:durable:revive/<id>` | `revive` | an operator asks for a retry |
| `ended:durable:revive/force/<id>` | `revive` | the same, in spite of a refusal |
| `ended:durable:revive/parent/<id>` | a parent's pass | the parent waits for this child again |
| `ended:durable:dismiss` | `cancel` | a permanent failure ends the workflow as cancelled |

A value is `None`, or when the operator has asked if that was earlier. The keys alone tell how a
workflow stands, also to a client with another codec.
"""

import os
from collections.abc import Iterable
from contextlib import suppress
from itertools import takewhile

from durable_core import keys
from durable_core.history._children import child_end_key, child_failure_kind
from durable_core.history._engine_events import EVENTS, FailedWith, Stop, Void, key_of, read_events
from durable_core.history._records import History, is_failure_report
from durable_core.history._revivals import REVIVED

FORCED = f"{REVIVED}force/"
PASSED_ON = f"{REVIVED}parent/"
DISMISSED = f"{keys.ENDED}durable:dismiss"


def new_request(prefix: str) -> str:
    """Returns the key for a request that is `FORCED` or `PASSED_ON`."""
    return prefix + os.urandom(8).hex()


# Any workflow


def standing_stop(records: History) -> Stop | None:
    """Returns the last `stop` event, unless a `void` has followed or another codec hides it."""
    with suppress(ValueError):
        for key in reversed([key for key in records if key.startswith(EVENTS)]):
            for event in reversed(read_events(records[key])):
                if isinstance(event, Stop | Void):
                    return event if isinstance(event, Stop) else None
    return None


def has_seen_failure(records: History, call: str) -> bool:
    """Returns whether an event has ended a call with a failure."""
    stored = (read_events(records[key]) for key in records if key.startswith(EVENTS))
    failures = (event for events in stored for event in events if isinstance(event, FailedWith))
    return any(key_of(failure.call) == call for failure in failures)


def calls_to_retry(records: History, stop: Stop) -> tuple[str, ...]:
    """Returns the calls that a retry withdraws, as events name them.

        await asyncio.gather(run.child("a", ...), run.child("b", ...))  # both fail, one by one

    The workflow has failed for the first child, and would fail again for the second.
    """
    failed = (call for call in stop.children if _has_failed_child(records, key_of(call)))
    return tuple(dict.fromkeys([*stop.calls, *failed]))


def _has_failed_child(records: History, call: str) -> bool:
    end = child_end_key(records, call)
    return end is not None and end in records and child_failure_kind(records[end]) == "Failed"


def ways_on(stop: Stop) -> str:
    """Returns what an operator can do about a failure whose retry is refused."""
    others = "start a new run, or end this one with `durable cancel --dismiss`"
    if not stop.calls:
        return others.capitalize()
    return f"If that has undone nothing, use `durable retry --force`. Otherwise {others}"


# A child


def has_reported_failure(records: Iterable[str]) -> bool:
    """Returns whether a child has told its parent of a failure, and has not run since."""
    markers = [key for key in records if key.startswith(keys.BEGAN)]
    return bool(markers) and is_failure_report(markers[-1])


def has_leave_to_retry(records: Iterable[str]) -> bool:
    """Returns whether a child's parent has asked for a retry that has yet to begin, or `force`."""
    since_last_run = takewhile(_is_no_run, reversed(list(records)))
    return any(key.startswith((FORCED, PASSED_ON)) for key in since_last_run)


def _is_no_run(key: str) -> bool:
    return not key.startswith(keys.BEGAN) or is_failure_report(key)
