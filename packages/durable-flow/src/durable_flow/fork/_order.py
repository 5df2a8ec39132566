"""Shortens a copied order of parallel calls to what happened before the fork point.

Clauses: [RUN-FORK-ORDER]
"""

from collections.abc import Callable, Mapping
from typing import NamedTuple, cast

from durable_core import keys


class _Event(NamedTuple):
    kind: str
    call: str


_TICK = _Event("fired", "")  # a timer of the event loop, which keeps its position


def closing_note(
    copied: Mapping[str, object], runs_again: Callable[[str], bool]
) -> dict[str, object]:
    """Returns the record that ends the order at the first return of a call that runs again.

    It is empty if there is no such call. A note may be stored before the result that it announces,
    so the copied notes can reach beyond the copied results.
    """
    events: list[_Event] = []
    number = 1
    while (note := copied.get(f"{keys.ORDER}{number}")) is not None:
        number += 1
        for change in cast("Mapping[str, list[object]]", note)["order"]:  # as the engine wrote it
            _apply(change, events)
    for end, event in enumerate(events):
        if event.kind == "returned" and runs_again(event.call):
            skips = [{"skip": index} for index in reversed(range(end, len(events)))]
            return {f"{keys.ORDER}{number}": {"order": skips}}
    return {}


def _apply(change: object, events: list[_Event]) -> None:
    match change:
        case str(call):
            events.append(_Event("returned", call))
        case {"skip": int(index)}:
            del events[index]
        case {"ticks": list(), "count": int(count), "at": int(index)}:
            events[index:index] = [_TICK] * count
        case {"ticks": list(), "count": int(count)}:
            events += [_TICK] * count
        case {"event": str(kind), "call": str(call), "at": int(index)}:
            events.insert(index, _Event(kind, call))
        case {"event": str(kind), "call": str(call)}:
            events.append(_Event(kind, call))
        case _:
            raise ValueError(
                "the recorded order of parallel calls has a form that this version of "
                "durable-flow cannot fork"
            )
