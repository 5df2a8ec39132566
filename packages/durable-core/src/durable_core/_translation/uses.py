"""`Uses`: how each use of a name has ended.

    for _ in range(3):
        with suppress(ConnectionError, TimeoutError):
            return await asyncio.wait_for(run.step("ship", ship), 60)

Here "ship" may have raised, was then interrupted, and has at last returned. The earlier engine kept
the first under `again:`, the second in the order, and the third under the name. The order says only
that a call has *returned*, whether with a result, a failure or `Cancelled`.
"""

from enum import Enum, auto
from typing import NamedTuple

from durable_core import keys
from durable_core._translation.cancellation import Cancellations
from durable_core._translation.earlier import Earlier
from durable_core._translation.order import PlacedEntry, PlacedOrder
from durable_core._translation.retries import Failures
from durable_core.history._children import child_end_key, read_child_result
from durable_core.history._results import VALUE_PREFIXES
from durable_core.history._retries import Caught, attempt_keys, read_attempt, read_caught


class End(Enum):
    """The ways to end that need no more words."""

    RETURNED = auto()
    CANCELLED = auto()
    INTERRUPTED = auto()
    UNKNOWN = auto()


class Failed(NamedTuple):
    """The call has raised `StepFailed`, from the record with this key."""

    record: str


class Use(NamedTuple):
    """How and where one use of a name has ended.

    Attributes:
        is_inline: It has returned without waiting for the other tasks. [RUN-ORDER-OLD]
    """

    position: float
    end: End | Failed | Caught
    is_inline: bool = False


class Uses:
    """Reads the uses of each name, when a replay first asks for it."""

    def __init__(
        self,
        earlier: Earlier,
        order: PlacedOrder,
        cancellations: Cancellations,
        failures: Failures,
    ) -> None:
        self._earlier = earlier
        self._order = order
        self._raised = cancellations.raised
        self._failures = failures
        self._found: dict[str, list[Use]] = {}
        self._last_steps = _last_steps_of_eaches(earlier, order)

    def of(self, key: str) -> list[Use]:
        """Returns the uses of a name that have ended, oldest first."""
        if key not in self._found:
            self._found[key] = self._read(key)
        return self._found[key]

    def _read(self, key: str) -> list[Use]:
        ends = self._order.ends.get(key, [])
        returns = [one for one in ends if one.entry.event.kind == "returned"]
        raised = self._caught(key)
        if key in self._raised:
            raised.append(Use(self._raised[key], End.CANCELLED))
            raised.sort(key=_position)
        final = self._final(key, has_returned=len(returns) > _count_placed(raised))
        if final is not None and key in self._last_steps:
            final = final._replace(position=max(final.position, self._last_steps[key]))
        uses = self._match(key, raised, final, returns)
        interruptions = [one for one in ends if one.entry.event.kind == "cancelled"]
        for one in interruptions:
            index = sum(use.position < one.position for use in uses)
            uses.insert(index, Use(one.position, End.INTERRUPTED))
        return uses

    def _match(
        self, key: str, raised: list[Use], final: Use | None, returns: list[PlacedEntry]
    ) -> list[Use]:
        """Gives the uses the positions of the returns. The first ones may have been alone."""
        needed = _count_placed(raised)
        is_final_placed = final is not None and bool(returns) and len(returns) > needed
        if final is not None and returns and key not in self._raised:
            is_final_placed |= final.position < returns[-1].position
        places = returns[: needed + is_final_placed]
        uses: list[Use] = []
        if final is not None and is_final_placed:  # a retry loop gets it again at each return
            uses = [_at(final, place) for place in (places.pop(), *returns[needed + 1 :])]
        elif final is not None:
            uses = [self._unreturned(key, final)]
        for use in reversed(raised):
            if places and not _is_repeated(use):
                uses.insert(0, _at(use, places.pop()))
            else:
                latest = uses[0].position if uses else use.position
                uses.insert(0, Use(min(use.position, latest), use.end))
        return uses

    def _unreturned(self, key: str, final: Use) -> Use:
        """A result that the order lacks follows the order, unless its call was alone."""
        if key not in self._order.known:
            return final
        offset = self._order.step * (final.position + 1) / (self._earlier.boundary + 1) / 2
        return final._replace(position=max(final.position, self._order.last + offset))

    def _caught(self, key: str) -> list[Use]:
        """Returns the exceptions on which the workflow has acted since its last retry."""
        found: list[Use] = []
        for record in attempt_keys(self._earlier, key):
            value = self._earlier[record]
            if (caught := read_caught(value)) is not None:
                found.append(Use(self._earlier.positions[record], caught))
            elif read_attempt(value) is None:
                found.clear()
        return found

    def _final(self, key: str, *, has_returned: bool) -> Use | None:
        """Returns the end that each further use of a name gets too, if it has one."""
        earlier = self._earlier
        positions = earlier.positions
        if (failure := self._failures.record_of(key)) is not None:
            return Use(positions[failure], Failed(failure))
        for record in (prefix + key for prefix in VALUE_PREFIXES):
            if record in earlier and (record == key or record not in earlier.of_format_1):
                return Use(positions[record], End.RETURNED)
        if (sleep := keys.SLEEP + key) in earlier and has_returned:
            return Use(positions[sleep], End.RETURNED)
        if (start := keys.START + key) in earlier:
            is_alone = key not in self._order.known
            if has_returned or (is_alone and earlier.has_caught_unknown(key)):
                return Use(positions[start], End.UNKNOWN)
        return self._end_of_child(key)

    def _end_of_child(self, key: str) -> Use | None:
        earlier = self._earlier
        if keys.CHILD + key in earlier.of_format_1:
            return None
        end = child_end_key(earlier, key)
        if end is None or end not in earlier:
            return None
        position = max(earlier.positions[end], earlier.positions[keys.CHILD + key])
        if read_child_result(earlier[end]) is not None:
            return Use(position, End.RETURNED)
        return None if key in self._failures.retried_children else Use(position, Failed(end))


def _last_steps_of_eaches(earlier: Earlier, order: PlacedOrder) -> dict[str, float]:
    """The order has a whole `each` as one call. Returns its position, by its last step."""
    last_steps: dict[str, str] = {}
    if any(name.startswith(keys.EACH) for name in order.ends):
        for call in sorted(earlier.progress, key=earlier.progress.__getitem__):
            stem, _, number = call.rpartition(" ")
            if number.isdecimal():
                last_steps[keys.EACH + stem] = call
    return {
        step: placed.position
        for each, step in last_steps.items()
        for placed in order.ends.get(each, ())
        if placed.entry.event.kind == "returned"
    }


def _position(use: Use) -> float:
    return use.position


def _at(use: Use, place: PlacedEntry) -> Use:
    return Use(place.position, use.end, place.entry.is_inline)


def _is_repeated(use: Use) -> bool:
    """The workflow's next call was the same one, so the order has no event for that exception."""
    return isinstance(use.end, Caught) and use.end.is_repeated


def _count_placed(uses: list[Use]) -> int:
    return sum(not _is_repeated(use) for use in uses)
