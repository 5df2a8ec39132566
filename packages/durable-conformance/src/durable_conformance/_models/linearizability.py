"""Checks a history of concurrent calls for linearizability against the reference machine."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from typing import Final

from durable_conformance import _reference as reference
from durable_conformance._reference import FENCED, State
from durable_conformance._support.expect import mapping
from durable_core.contract import Delivery, Entry, Pass, Recorded

EPOCH: Final = datetime(2024, 1, 1, tzinfo=UTC)
HOUR: Final = timedelta(hours=1)
NEVER: Final = 10**9


class Unknown:
    """The result of a call that did not return: it may take effect now, later or never."""

    def __repr__(self) -> str:
        return "no answer"


UNKNOWN: Final = Unknown()


@dataclass(frozen=True, slots=True)
class Call:
    """One call: its caller, its request, its result, and when it began and ended.

    `began` and `ended` are not times, but positions in the order of all such events.
    """

    client: str
    method: str
    arguments: tuple[object, ...]
    began: int
    ended: int
    answer: object

    def __str__(self) -> str:
        asked = ", ".join(
            repr(one.token) if isinstance(one, Pass) else repr(one) for one in self.arguments
        )
        span = f"{self.began:4}-{'…' if self.ended == NEVER else self.ended:<4}"
        return f"{span} {self.client:12} {self.method}({asked}) -> {_shown(self.answer)}"


def _shown(answer: object) -> str:
    if isinstance(answer, Pass):
        return f"token {answer.token}"
    if isinstance(answer, Recorded):
        return f"{answer.value!r}, first={answer.first}"
    if isinstance(answer, Delivery):
        return f"{answer.receipt!r}, attempt {answer.attempt}, lapses {answer.lapses}"
    return "fenced" if answer is FENCED else repr(answer)


Step = Callable[[State, Call], State | None]


def after(state: State, call: Call) -> State | None:
    """Returns the state after a call, or `None` if the reference answers it differently."""
    if call.answer is UNKNOWN:
        return _unanswered(state, call)
    try:
        return _STEPS[call.method](state, call)
    except ValueError:  # the store's token or inbox number has not increased
        return None


def _unanswered(state: State, call: Call) -> State:
    match call.method, call.arguments:
        case "record", (Pass() as holder, str(key), value):
            return reference.record(state, EPOCH, holder, key, value)[0]
        case "supply", (str(key), value):
            return reference.supply(state, EPOCH, key, value)[0]
        case "discard", ():
            return reference.discard(state)[0]
        case "release", (Pass() as holder,):
            return reference.release(state, EPOCH, holder)
        case _:
            return state


def _claim(state: State, call: Call) -> State | None:
    token = call.answer.token if isinstance(call.answer, Pass) else None
    state, holder = reference.claim(state, EPOCH, HOUR, HOUR, token)
    return state if (holder is None) == (call.answer is None) else None


def _record(state: State, call: Call) -> State | None:
    holder, key, value = call.arguments
    assert isinstance(holder, Pass)
    assert isinstance(key, str)
    state, answer = reference.record(state, EPOCH, holder, key, value)
    return state if answer == call.answer else None


def _supply(state: State, call: Call) -> State | None:
    key, value = call.arguments
    assert isinstance(key, str)
    state, answer = reference.supply(state, EPOCH, key, value)
    return state if answer == call.answer else None


def _append(state: State, call: Call) -> State | None:
    given = call.answer
    assert isinstance(given, Entry)
    key: str = given.key
    value, once = call.arguments
    assert once is None or isinstance(once, str)
    state, answer = reference.append(state, EPOCH, value, once, int(key[6:]))
    return state if answer == call.answer else None


def _renew(state: State, call: Call) -> State | None:
    (holder,) = call.arguments
    assert isinstance(holder, Pass)
    state, answer = reference.renew(state, EPOCH, holder, HOUR)
    return state if answer is call.answer else None


def _release(state: State, call: Call) -> State | None:
    (holder,) = call.arguments
    assert isinstance(holder, Pass)
    return reference.release(state, EPOCH, holder)


def _discard(state: State, call: Call) -> State | None:
    state, count = reference.discard(state)
    return state if count == call.answer else None


def _load(state: State, call: Call) -> State | None:
    loaded = list(state.ledger.records.items())
    return state if loaded == list(mapping(call.answer).items()) else None


def _make_due(state: State, call: Call) -> State | None:
    return reference.make_due(state, EPOCH)


def _next_delivery(state: State, call: Call) -> State | None:
    receipt = call.answer.receipt if isinstance(call.answer, Delivery) else "none"
    state, delivery = reference.next_delivery(state, EPOCH, HOUR, receipt)
    if delivery is None or not isinstance(call.answer, Delivery):
        return state if delivery is call.answer else None
    return (
        state
        if delivery == replace(call.answer, workflow=delivery.workflow, due=delivery.due)
        else None
    )


def _done(state: State, call: Call) -> State | None:
    (delivery,) = call.arguments
    assert isinstance(delivery, Delivery)
    return reference.done(state, EPOCH, delivery)


def _wake(state: State, call: Call) -> State | None:
    (delivery,) = call.arguments
    assert isinstance(delivery, Delivery)
    return reference.wake_at(
        state, EPOCH, delivery, EPOCH - HOUR, delivery.attempt + 1, delivery.lapses
    )


def _cancel(state: State, call: Call) -> State | None:
    return reference.cancel(state)


_STEPS: Final[dict[str, Step]] = {
    "claim": _claim,
    "record": _record,
    "supply": _supply,
    "append": _append,
    "renew": _renew,
    "release": _release,
    "discard": _discard,
    "load": _load,
    "make_due": _make_due,
    "next_delivery": _next_delivery,
    "done": _done,
    "wake_at": _wake,
    "cancel": _cancel,
}


def explained(calls: Sequence[Call]) -> bool:
    """Returns whether some order of the calls gives all their answers.

    In that order, a call that had ended when another began comes before it.

    Wing and Gong's search: take any call that began before every other one left had ended, and see
    whether the rest can follow; what was seen not to work from a state, with the same calls left,
    is not tried again.
    """
    calls = sorted(calls, key=lambda call: call.began)
    everything = (1 << len(calls)) - 1
    seen: set[tuple[int, State]] = set()
    stack: list[tuple[int, State]] = [(everything, State("w"))]
    while stack:
        left, state = stack.pop()
        if (left, state) in seen:
            continue
        seen.add((left, state))
        waiting = [place for place in range(len(calls)) if left >> place & 1]
        if all(calls[place].answer is UNKNOWN for place in waiting):
            return True
        first = min(calls[place].ended for place in waiting)
        for place in waiting:
            if calls[place].began > first:
                break
            following = after(state, calls[place])
            if following is not None:
                stack.append((left & ~(1 << place), following))
    return False


def until(calls: Iterable[Call], moment: int) -> list[Call]:
    """Returns the history as of a moment. Calls that were in flight get an unknown result."""
    begun = (call for call in calls if call.began <= moment)
    return [
        call if call.ended <= moment else replace(call, ended=NEVER, answer=UNKNOWN)
        for call in begun
    ]


def shortest(calls: Sequence[Call]) -> list[Call]:
    """Returns the shortest prefix of a non-linearizable history that is not linearizable."""
    for moment in sorted(call.ended for call in calls):
        beginning = until(calls, moment)
        if not explained(beginning):
            return [
                call
                for call in beginning
                if call.answer is not UNKNOWN
                or call.method not in ("load", "renew", "next_delivery")
            ]
    return list(calls)
