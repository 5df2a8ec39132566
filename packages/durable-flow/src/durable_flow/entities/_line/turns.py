"""`Turns`: which message or timer of a key is handled next."""

from datetime import datetime

from durable_core import keys
from durable_core.contract import Wait
from durable_flow.entities._line.arrivals import Arrivals
from durable_flow.entities._records.forms import (
    DUE,
    IDLE,
    Line,
    Memory,
    Message,
    Saved,
    Timer,
    Turn,
    due_at,
    open_letter,
    pending_timers,
    turn_key,
)
from durable_flow.entities._sending.messages import digest
from durable_flow.runtime.history.messages import message_in
from durable_flow.runtime.hooks.note import Notes

# A key's workflow restarts after this many turns, unless it has a long backlog.
# [RUN-ENTITY-BACKLOG]
MOST_TURNS = 16


class Turns:
    """Chooses and records the turns of one pass. A turn is the decision to run one request."""

    def __init__(self, records: Notes) -> None:
        self._records = records
        self._arrivals = Arrivals(records)

    async def next(self, line: Line, saved: Saved | None) -> Turn | None:
        """Returns the turn of the next message or due timer, or `None` if there is neither."""
        records = self._records
        timer = next(iter(pending_timers(saved)), None)
        waiting = records.entries(line.handled)
        if not waiting:
            if timer is None or due_at(timer) > records.claim.now():
                return None
            # This write blocks while an open transaction has sent a message to the key, so the read
            # below sees that message. [RUN-ENTITY-DEADLINE]
            await records.note(f"{DUE}{records.claim.holder.token}:{line.turn_count}", None)
            await records.refresh()
            waiting = records.entries(line.handled)
        if waiting:
            arrival = await self._arrivals.of(line, waiting[0])
            if timer is None or arrival < due_at(timer):
                return self._of_message(last_time(line), waiting[0], arrival)
        assert timer is not None
        return self._of_timer(last_time(line), timer)

    def starting_with(self, line: Line, first: Turn, most: int) -> list[Turn]:
        """Returns `first` and the turns of the following messages, at most `most` in all.

        This ignores timers, and returns a timer's turn alone.
        """
        turns = [first]
        waiting = self._records.entries(line.handled)[:most]
        if "entry" in first and len(waiting) > 1:
            arrivals = self._arrivals.known(line, waiting)
            for entry, arrival in zip(waiting[1:], arrivals[1:], strict=False):
                turns.append(self._of_message(turns[-1]["at"], entry, arrival))
        return turns

    async def take(self, line: Line, turn: Turn) -> None:
        """Records a turn whose request is going to run as a workflow."""
        if "entry" in turn:
            await self._arrivals.keep(line, turn["entry"])
        for key, value in self.records_of(turn).items():
            await self._records.note(key, value)

    def records_of(self, turn: Turn) -> dict[str, object]:
        """Returns the records that a key's workflow writes for a turn."""
        taken: dict[str, object] = {}
        if "entry" in turn and self._records.limits.messages is not None:
            # Senders count the unread messages from this marker, to enforce the backlog limit.
            taken[keys.READ + turn["entry"]] = turn["entry"]
        taken[turn_key(turn)] = turn
        return taken

    def memory(self, line: Line, saved: Saved | None) -> Memory:
        """Returns the input with which the key's workflow restarts."""
        memory = Memory(saved=saved, at=last_time(line) or "")
        if arrivals := self._arrivals.as_text(line):
            memory["arrivals"] = arrivals
        return memory

    def _of_message(self, last: str | None, entry: str, arrival: datetime) -> Turn:
        once, _ = open_letter(message_in(self._records[entry]))
        ticket = _ticket_for(entry, once, arrival)
        turn = self._new_turn(last, once or f"message@{ticket}", ticket, arrival)
        turn["entry"] = entry
        return turn

    def _of_timer(self, last: str | None, timer: Timer) -> Turn:
        ticket = _ticket_for(timer["id"], timer.get("skipped"), due_at(timer))
        turn = self._new_turn(last, f"timer@{timer['at']}-{timer['id']}", ticket, due_at(timer))
        turn["timer"] = timer["id"]
        return turn

    def _new_turn(self, last: str | None, name: str, ticket: str, moment: datetime) -> Turn:
        # Time must not go backwards, and a message from a long transaction may have an earlier one.
        if last:
            moment = max(moment, datetime.fromisoformat(last))
        return Turn(
            request=f"{self._records.workflow}/{name}",
            ticket=ticket,
            at=moment.isoformat(),
            since=self._records.claim.now().isoformat(),
        )


def idle_wait(saved: Saved) -> Wait:
    """Returns the wait of a key without messages, which lasts until its next timer, if any."""
    timers = pending_timers(saved)
    return Wait("message", IDLE, due_at(timers[0]) if timers else None)


def last_time(line: Line) -> str | None:
    """Returns the `arrived_at` of the last request."""
    last = line.turn or line.memory()
    return None if last is None else last["at"]


def message_of(records: Notes, turn: Turn) -> Message:
    """Returns the message that a turn handles."""
    return open_letter(message_in(records[turn.get("entry", "")]))[1]


def timer_of(turn: Turn, saved: Saved | None) -> Timer:
    """Returns the timer that a turn handles. Changing the result changes `saved`."""
    return next(timer for timer in pending_timers(saved) if timer["id"] == turn.get("timer"))


def _ticket_for(cause: str, detail: str | None, moment: datetime) -> str:
    """Returns the unique id of a turn. It includes the time, so it is new after a deletion too.

    It does not depend on the pass. In a cluster, a failover can lose a turn and keep its request.
    With another ticket, that request would count as a repeat, and its change of the state be lost.

    Test: `test_a_key_goes_on_if_the_latest_writes_are_lost`.
    """
    return digest(f"{cause} {detail} {moment.timestamp()}")
