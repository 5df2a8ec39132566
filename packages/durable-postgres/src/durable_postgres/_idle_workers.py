"""Decides which of the idle processes of a queue polls, so that one wakeup costs one poll.

A *hint* is a notification that a wakeup may be due. The processes poll in rotation. The first one
polls after a hint or when a wakeup is due, broadcasts that it has done so, and goes to the end. One
that can take no more work leaves. Each keeps a copy of the rotation, which it can because
notifications reach all processes in the same order.

A first process that has found nothing stays in front. Otherwise the hint of a postponed workflow
would use up its turn, and of two processes the same one would get that workflow every time.

Nothing depends on the first process: each further one polls `_PATIENCE` later, unless it was
notified of a poll by then, and removes those ahead of it. A process that is not in its own copy of
the rotation always polls. So copies that differ cost a poll or a delay, and never a wakeup.

Where polls are slow, as on a busy server or over many shards, the first process gets the time of
several polls. Otherwise all would poll, and slow the server further. Those behind it still follow
each other quickly, so dead processes delay a wakeup by that time only once.

A process that cannot run a workflow leaves it to the others, and tells them when it is due again.
Then all of them poll, and `_timers` decides who comes first. By rotation, the one process that can
run it would get few chances, and none if it is too far away to poll within `_PATIENCE`.

For the wakeup of a cached workflow, the process that has it cached moves to the front. [AFF-FIRST]
"""

import hashlib
import math
import time
from collections import deque
from collections.abc import Callable, Sequence
from itertools import islice
from typing import NamedTuple

from durable_postgres._timers import Timers

_PATIENCE = 0.05  # seconds that each process ahead has for its poll
# The first process of the rotation gets the time of so many polls, up to so many seconds, before
# the second polls too. It may be busy with an earlier poll, or run out of slots and leave the work
# to the second. Each of those costs a poll and a notification.
_POLLS_OF_FIRST, _MOST_FOR_FIRST = 5, 2.0
_TIMED_POLLS = 5
_MOST_AHEAD = 10  # a process waits for at most so many processes ahead of it
_MOST_HINTS = 256  # with so many unanswered hints, a process polls out of turn

# The messages about a rotation that a notification may hold. Each is followed by `:` and the
# rotation's name.
DUE = "due"  # a wakeup may be due, or due earlier
# The sender has polled. The details are the last hint before its poll, and the next due time.
IDLE = "idle"
GONE = "gone"  # the process that is named leaves the rotation
# The named process moves to the front. If another process sent this, it also polls immediately.
KEPT = "kept"
# The sender has left a workflow to the others. The detail is in how many seconds it is due.
LEFT = "left"
EVERY_QUEUE = "*"


class _Hint(NamedTuple):
    notification: str
    at: float


def rotation_name(queue: str) -> str:
    """Returns the name of a queue's rotation, as `workflow_hint_v1` computes it."""
    return hashlib.sha256(queue.encode()).hexdigest()[:12]


class PollRotation:
    """This process's copy of one queue's rotation. `broadcast` sends a word to all processes.

    Clauses: [SCH-NEXT-WAIT]
    """

    def __init__(self, name: str, me: str, broadcast: Callable[[str], None]) -> None:
        self._name, self._me, self._broadcast = name, me, broadcast
        self._order: dict[str, None] = {}  # an ordered set
        # hints that no process has polled for
        self._hints: deque[_Hint] = deque(maxlen=_MOST_HINTS)
        self._due = math.inf  # when the next wakeup is due, by `time.monotonic`
        self._timers = Timers()
        self._shift = 0.0  # the seconds by which its poll for `_due` is later than that
        self._open_seconds: set[float] = set()  # the whole seconds in which all poll for `_due`
        self._polled_at = -math.inf  # when its own last poll began
        self._answered = ""  # the last hint that this process has polled for
        self._owes_answer = False
        self._is_called = False  # another process asked it to poll for a cached workflow
        self._has_turn = False  # whether it was this process's turn at its last poll
        # Whether this process has taken work since it last went to the end of the rotation.
        self._has_taken = False
        self._has_joined = False
        self._has_met_others = False
        self._poll_times: deque[float] = deque(maxlen=_TIMED_POLLS)
        self.poll_time: float = 0.0  # the median of `_poll_times`, in seconds
        self.other_polled_at: float = -math.inf  # when another process last left nothing to take

    def __repr__(self) -> str:
        return f"<PollRotation {self._name} of {len(self._order)} processes>"

    def next_poll(self) -> float:
        """Returns when this process has to poll, unless another one does first."""
        if self._is_called:
            return 0.0
        is_open = self._due // 1 in self._open_seconds
        return min(self._next_turn(), self._due + self._shift if is_open else math.inf)

    def _next_turn(self) -> float:
        if len(self._hints) == _MOST_HINTS:
            return 0.0
        timer = self._due + self._shift
        since = min(self._hints[0].at, timer) if self._hints else timer
        ahead = len(self._ahead())
        if not ahead:
            return since
        for_first = min(_POLLS_OF_FIRST * self.poll_time, _MOST_FOR_FIRST)
        return since + max(for_first, _PATIENCE) + (ahead - 1) * _PATIENCE

    @property
    def expects_work(self) -> bool:
        """Whether a hint is unanswered, or a wakeup has become due."""
        is_due = self._due + min(self._shift, 0) <= time.monotonic()
        return self._is_called or bool(self._hints) or is_due

    def _ahead(self) -> list[str]:
        if self._me not in self._order:
            return []
        first = list(islice(self._order, _MOST_AHEAD))
        return first[: first.index(self._me)] if self._me in first else first

    @property
    def _has_others(self) -> bool:
        return len(self._order) > (self._me in self._order)

    # ---------------------------------------------------------------------- what this process does

    def begin_poll(self) -> None:
        """Notes that a poll begins, which answers every hint so far."""
        now = self._polled_at = time.monotonic()
        self._has_turn = self._has_met_others and self._next_turn() <= now
        if self._has_turn:
            for process in self._ahead():
                self._broadcast(f"{GONE}:{self._name}:{process}")
        self._owes_answer |= self.expects_work
        self._is_called = False
        if self._hints:
            self._answered = self._hints[-1].notification
            self._hints.clear()
        self._due = math.inf

    def use_turn(self) -> None:
        """Notes that the poll has taken work."""
        self._has_taken = True

    def give_way(self, seconds: float) -> None:
        """Lets other processes come first, for a workflow that is due again in so many seconds."""
        self._timers.give_way(seconds)
        if self._has_others:
            self._broadcast(f"{LEFT}:{self._name}:{seconds:.1f}")

    def note_poll_time(self, seconds: float) -> None:
        """Notes how long the server took for a poll."""
        self._timers.note_round_trip(seconds)
        self._poll_times.append(seconds)
        self.poll_time = sorted(self._poll_times)[len(self._poll_times) // 2]

    def expect(self, seconds: float | None) -> None:
        """Notes in how many seconds a wakeup is due, if any."""
        if seconds is not None and (due := time.monotonic() + seconds) < self._due:
            self._due, self._shift = due, self._timers.shift(seconds)

    def join(self) -> None:
        """Takes its place in the rotation, after a poll that left nothing to take."""
        if not self._has_joined or (self._owes_answer and self._has_others):
            due = "" if self._due == math.inf else f"{self._due - time.monotonic():.4f}"
            self._broadcast(f"{IDLE}:{self._name}:{self._answered}:{due}")
            if self._has_turn and not self._has_taken:
                self._broadcast(f"{KEPT}:{self._name}:{self._me}")
        self._has_joined, self._owes_answer = True, False

    def leave(self) -> None:
        """Leaves the rotation, so that the next process polls for the unanswered hints."""
        if self._has_joined and self._has_met_others:
            self._has_joined = False
            self._broadcast(f"{GONE}:{self._name}:{self._me}")

    # ----------------------------------------------------------------------------- what it receives

    def receive(self, sender: str, notification: str, word: str, details: Sequence[str]) -> None:
        """Handles one message of a notification, which this process may have sent itself."""
        if word == DUE:
            # a process polls for its own changes without a hint
            if sender != self._me or self._has_others:
                self._hints.append(_Hint(notification, time.monotonic()))
        elif word == IDLE:
            self._receive_idle(sender, *details)
        elif word == GONE:
            (process,) = details
            self._order.pop(process, None)
            self._has_joined &= process != self._me
        elif word == KEPT:
            (process,) = details
            self._is_called |= process == self._me and sender != self._me
            if process in self._order:
                self._order = {process: None, **self._order}
        elif word == LEFT:
            self._receive_left(*details)

    def _receive_left(self, seconds: str) -> None:
        now = time.monotonic()
        due = now + float(seconds)
        self._open_seconds = {second for second in self._open_seconds if second > now - 2}
        # The two seconds around it, because the message and the wakeup were written separately.
        self._open_seconds |= {(due - 0.5) // 1, (due + 0.5) // 1}

    def _receive_idle(self, sender: str, answered: str, due: str) -> None:
        self._order.pop(sender, None)
        self._order[sender] = None
        if sender == self._me:
            self._has_joined = True
            self._has_turn = self._has_taken = False
            return
        self._has_met_others = True
        self.other_polled_at = time.monotonic()
        if any(hint.notification == answered for hint in self._hints):
            while self._hints.popleft().notification != answered:
                pass
        if self._due <= time.monotonic():
            self._due = math.inf
        # Ignore a due time from before this process's last poll, which has covered it. Processes
        # whose polls overlap would otherwise send that time back and forth, and poll without end.
        if due and time.monotonic() + float(due) > self._polled_at:
            self.expect(float(due))

    def forget(self) -> None:
        """Forgets the rotation, because notifications may have been missed."""
        self._order.clear()
        self._has_joined = False
