"""The timers of one entity, which are a function of its state.

[RUN-ENTITY-TIMER] After each request that returns, `timers(state)` lists pairs of a time and a
    message. A pair fires once while it stays listed, and never after it has left. Equal times fire
    in the order of the list, and a time of `None` is skipped. A naive time, or two different lists
    for one state, fails the request. The cost grows in proportion to the number of timers, unless
    their messages have an `__eq__` of their own and no hash.
[RUN-ENTITY-DEPLOY] A timer is looked up again before it fires, so one that a deploy has dropped or
    postponed does not fire. Messages are compared as the present code reads them, so a new field
    with a default does not fire a timer again. A timer that only other code lists is kept. If
    it is due, it is offered again, up to 30 seconds later each time, until 15 minutes after it was
    listed. Messages do not wait for it.
[RUN-ENTITY-SPIN] A request fails if it is that of the hundredth timer in a row that lists a new
    timer which is no later than itself.
"""

from collections.abc import Callable, Collection, Iterable, Iterator
from copy import deepcopy
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import cast

from durable_core.errors import Misconfigured, shortened
from durable_flow.entities._records.forms import Message, RequestInput, Timer
from durable_flow.entities._request.draft import RequestNotes
from durable_flow.entities._sending.messages import Messages, as_text, digest, stored_message
from durable_flow.entities._state.states import States
from durable_flow.entities._state.timer_index import TimerIndex
from durable_flow.runtime._interface.values import deferring_refusals

type TimersOf = Callable[..., Iterable[tuple[datetime | None, object]] | None]

_MOST_IN_A_ROW = 100
_ROLLOUT = timedelta(minutes=15)  # how long old and new workers may run side by side in a deploy
_FIRST_OFFER, _LAST_OFFER = timedelta(seconds=1), timedelta(seconds=30)
_EARLIEST, _LATEST = datetime.min.replace(tzinfo=UTC), datetime.max.replace(tzinfo=UTC)


class Timers:
    """Calls the `timers=` of an entity."""

    def __init__(
        self, name: str, function: TimersOf | None, messages: Messages, states: States | None
    ) -> None:
        self._name = name
        self._function = function
        self._messages = messages
        self._states = states
        self._read = partial(messages.unwrap, name)

    def is_listed(self, records: RequestNotes, state: object, timer: Timer) -> bool:
        """Returns whether the present code lists a timer for a stored state."""
        return self._index_of(records, state).has(timer["at"], timer["message"])

    def _index_of(self, records: RequestNotes, state: object) -> TimerIndex[None]:
        with deferring_refusals():  # these messages are only compared, and never stored
            pairs = list(self._pairs(records, state))
        return TimerIndex(self._read, ((at, message, None) for at, message in pairs))

    def after_request(
        self, records: RequestNotes, state: object, given: RequestInput, fired: Timer | None
    ) -> list[Timer]:
        """Returns the timers of a state. One that was listed before keeps its id and its flags."""
        before = given["saved"]
        earlier = [] if before is None else before["timers"]
        unmatched = TimerIndex(self._read, ((one["at"], one["message"], one) for one in earlier))
        pairs = self._stable_pairs(records, state)
        found = {key: unmatched.take_same(*key) for key in pairs}
        timers: list[Timer] = []
        for number, (key, (at, message)) in enumerate(pairs.items()):
            timer = found[key] or self._take_equal(unmatched, at, message)
            if timer is None:
                timer = Timer(id=digest(f"{given['ticket']} {number}"), at=at, message=message)
                self._describe_new(records, timer, fired)
            elif fired is not None and timer["id"] == fired["id"]:
                timer = Timer(id=timer["id"], at=at, message=message, has_fired=True)
            timers.append(timer)
        left = [timer for timer in unmatched.rest() if timer is not fired]
        if before is not None and left:
            timers += self._of_other_code(records, before["state"], left)
        return timers

    def _take_equal(self, unmatched: TimerIndex[Timer], at: str, message: Message) -> Timer | None:
        """Finds a timer whose message has another stored form, as after a deploy."""
        timer = unmatched.take_equal(at, message)
        # Keep the new message, whose fields with `compare=False` may have changed.
        return None if timer is None else {**timer, "message": message}

    def _of_other_code(
        self, records: RequestNotes, before: object, left: list[Timer]
    ) -> list[Timer]:
        """Returns the timers in `left` that this code does not list for the state `before` either.

        Another version of the code has listed them. They stay, or one request on an old worker
        would lose them, or let them fire again.
        """
        try:
            listed = self._index_of(records, before)
        except Exception:  # `timers=` fails on the old state, which this request has repaired
            return []
        return [timer for timer in left if not listed.has(timer["at"], timer["message"])]

    def _describe_new(self, records: RequestNotes, timer: Timer, fired: Timer | None) -> None:
        timer["listed_at"] = records.claim.now().isoformat()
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

    def _stable_pairs(
        self, records: RequestNotes, state: object
    ) -> dict[tuple[str, str], tuple[str, Message]]:
        """Returns the listed timers, and raises if two calls of `timers=` list different ones."""
        first, again = (
            {(at, as_text(message)): (at, message) for at, message in self._pairs(records, state)}
            for _ in range(2)
        )
        if first.keys() != again.keys() and not self._are_equal(first.values(), again.values()):
            raise Misconfigured(
                f"timers= of entity {self._name!r} has listed other timers for the same state: "
                "keep each time in the state, and read no clock there"
            )
        return first

    def _are_equal(
        self, first: Collection[tuple[str, Message]], second: Collection[tuple[str, Message]]
    ) -> bool:
        """Compares two lists of timers, ignoring fields with `compare=False`."""
        return len(first) == len(second) and all(
            at == other_at and self._messages.are_equal(message, other)
            for (at, message), (other_at, other) in zip(first, second, strict=True)
        )

    def _pairs(self, records: RequestNotes, state: object) -> Iterator[tuple[str, Message]]:
        """Yields the time and the stored message of each timer that `timers=` lists for a state.

        The function gets its own copy of the state, as the next request would read it.
        """
        if self._function is None or self._states is None:
            return
        workflow = records.workflow
        listed = self._function(self._states.read(workflow, deepcopy(state))) or ()
        for pair in listed if isinstance(cast("object", listed), Iterable) else [listed]:
            match cast("object", pair):
                case (None, object()):
                    continue
                case (datetime() as at, object() as message) if at.utcoffset() is not None:
                    wrapped = self._messages.wrap(workflow, message)
                    stored = stored_message(records.checkpointer, workflow, "timer", wrapped)
                    yield _in_utc(at).isoformat(), stored
                case _:
                    raise Misconfigured(
                        f"timers= of entity {self._name!r} has listed {shortened(pair)}: each "
                        "timer is a pair of a datetime with a time zone, and a message"
                    )


def left_to_other_code(timer: Timer, ticket: str, now: datetime) -> Timer | None:
    """Postpones a due timer that this code does not list, in case a worker with other code does.

    Returns `None` once a deploy should be over. `ticket` is that of the present request, which the
    timer's next request replaces.
    """
    if "listed_at" not in timer or now >= datetime.fromisoformat(timer["listed_at"]) + _ROLLOUT:
        return None
    later = now + min(max(now - _time_of(timer), _FIRST_OFFER), _LAST_OFFER)
    return {**timer, "put_off_to": later.isoformat(), "skipped": ticket}


def _in_utc(moment: datetime) -> datetime:
    """Converts to UTC, and clamps: west of Greenwich, `datetime.max` ("never") would overflow."""
    return min(max(moment, _EARLIEST), _LATEST).astimezone(UTC)


def _time_of(timer: Timer) -> datetime:
    return datetime.fromisoformat(timer["at"])
