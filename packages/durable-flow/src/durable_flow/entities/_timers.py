"""The timers of one entity, which are a function of its state.

[RUN-ENTITY-TIMER] After each request that returns, `timers(state)` lists pairs of a time and a
    message. A pair fires once while it stays listed, and never after it has left. Equal times fire
    in the order of the list, and a time of `None` is skipped. A naive time, or two different lists
    for one state, fails the request.
[RUN-ENTITY-DEPLOY] A timer is looked up again before it fires, so one that a deploy has dropped or
    postponed does not fire. Messages are compared as the present code reads them, so a new field
    with a default does not fire a timer again.
[RUN-ENTITY-SPIN] A request fails if it is that of the hundredth timer in a row that lists a new
    timer which is no later than itself.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from datetime import UTC, datetime
from typing import TypeAlias, cast

from durable_core._flow.engine import Records
from durable_core.errors import Misconfigured, shortened
from durable_flow._history.entities import Message, Timer
from durable_flow.entities._messages import Messages, as_text, digest

TimersOf: TypeAlias = Callable[..., Iterable[tuple[datetime | None, object]] | None]

_MOST_IN_A_ROW = 100


class Timers:
    """Calls the `timers=` of an entity."""

    def __init__(self, name: str, function: TimersOf | None, messages: Messages) -> None:
        self._name = name
        self._function = function
        self._messages = messages

    def is_listed(self, records: Records, state: object, timer: Timer) -> bool:
        """Returns whether the present code lists a timer for a state."""
        return any(
            at == timer["at"] and self._messages.are_equal(message, timer["message"])
            for at, message in self._pairs(records, state)
        )

    def after_request(
        self,
        records: Records,
        state: object,
        earlier: Sequence[Timer],
        ticket: str,
        fired: Timer | None,
    ) -> list[Timer]:
        """Returns the timers of a state. One that stays listed keeps its id, and what it knows."""
        if self._function is None:
            return []
        known: defaultdict[str, list[Timer]] = defaultdict(list)
        for listed in earlier:
            known[listed["at"]].append(listed)
        timers: dict[str, Timer] = {}
        for number, (at, message) in enumerate(self._stable_pairs(records, state)):
            timer = self._find(known[at], message)
            if timer is None:
                timer = Timer(id=digest(f"{ticket} {number}"), at=at, message=message)
                self._describe_new(records, timer, fired)
                known[at].append(timer)
            elif timer is fired:
                timer = Timer(id=timer["id"], at=at, message=message, has_fired=True)
            timers.setdefault(timer["id"], timer)
        return list(timers.values())

    def _find(self, timers: Sequence[Timer], message: Message) -> Timer | None:
        """Looks for the same stored form first, which is cheaper than to parse."""
        same = (timer for timer in timers if timer["message"] == message)
        equal = (timer for timer in timers if self._messages.are_equal(timer["message"], message))
        return next(same, None) or next(equal, None)

    def _describe_new(self, records: Records, timer: Timer, fired: Timer | None) -> None:
        if records.context:
            timer["context"] = records.context
        if fired is None or _time_of(timer) > _time_of(fired):
            return
        timer["depth"] = fired.get("depth", 0) + 1
        if timer["depth"] >= _MOST_IN_A_ROW:
            raise Misconfigured(
                f"{_MOST_IN_A_ROW} timers of entity {self._name!r} in a row have listed a new "
                f"timer for {timer['at']} or earlier: move the time when you handle a timer"
            )

    def _stable_pairs(self, records: Records, state: object) -> list[tuple[str, Message]]:
        pairs = list(self._pairs(records, state))
        again = list(self._pairs(records, state))
        if pairs != again and _as_texts(pairs) != _as_texts(again):
            raise Misconfigured(
                f"timers= of entity {self._name!r} has listed other timers for the same state: "
                "keep each time in the state, and read no clock there"
            )
        return pairs

    def _pairs(self, records: Records, state: object) -> Iterator[tuple[str, Message]]:
        listed = None if self._function is None else self._function(state)
        for pair in listed or ():
            match cast("object", pair):
                case (None, object()):
                    continue
                case (datetime() as at, object() as message) if at.utcoffset() is not None:
                    wrapped = self._messages.wrap(records.workflow, message)
                    stored = cast("Message", records.as_stored("timer", wrapped))
                    yield at.astimezone(UTC).isoformat(), stored
                case _:
                    raise Misconfigured(
                        f"timers= of entity {self._name!r} has listed {shortened(pair)}: each "
                        "timer is a pair of a datetime with a time zone, and a message"
                    )


def _time_of(timer: Timer) -> datetime:
    return datetime.fromisoformat(timer["at"])


def _as_texts(pairs: Iterable[tuple[str, Message]]) -> list[tuple[str, str]]:
    """An object of a custom codec may have no `==`."""
    return [(at, as_text(message)) for at, message in pairs]
