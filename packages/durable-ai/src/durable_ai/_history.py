"""The readers of records that this package needs beyond those of `durable_core.history`.

The package works with several releases of core, so it cannot import the private ones. A released
format never changes, which makes these copies safe.
"""

from collections.abc import Mapping
from itertools import takewhile
from typing import cast

from durable_core import keys
from durable_core.history import History, cancellation_point


def is_in_order(records: History, call: str) -> bool:
    """Returns whether the order of parallel calls has a call, which may have no result."""
    return any(_names(records[key], call) for key in records if key.startswith(keys.ORDER))


def _names(record: object, call: str) -> bool:
    order = cast("Mapping[str, list[str | Mapping[str, object]]]", record)  # as the engine wrote it
    events = [*order["order"], *(order.get("waiting") or ()), *order.get("added", ())]
    return any(call == (one if isinstance(one, str) else one.get("call")) for one in events)


def is_chosen(records: History, call: str) -> bool:
    """Returns whether a pass has chosen a call as the one that raises `Cancelled`."""
    point = cancellation_point(records)
    return point is not None and point.call == call


def is_also_cancelled(records: History, call: str) -> bool:
    """Returns whether a call has raised `Cancelled` beside the chosen one, in another branch."""
    return keys.TOLD + call in records


def calls_before_cancel(records: History) -> set[str]:
    """Returns the calls that have a record from before the request to cancel."""
    return set(map(keys.call_of, takewhile(keys.CANCEL.__ne__, records)))


def has_note_about(records: History, step: str) -> bool:
    """Returns whether a step has a record under any prefix, such as an attempt."""
    return any(key.endswith(f":{step}") for key in records)
