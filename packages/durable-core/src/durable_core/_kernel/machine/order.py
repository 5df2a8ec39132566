"""Rule 2: the history is the order.

    done, _ = await asyncio.wait([paid, expired], return_when=FIRST_COMPLETED)

Each replay has to see the same winner. So the earliest recorded ending of an open call is
delivered, and the workflow runs until it is quiet before it gets the next.

    await run.step("audit", audit)  # a deploy adds this to the branch that has won
    await run.awaiting("paid", bool)

The other branch must not overtake this one meanwhile. So at a *gap*, where the next record is of a
call that the code has not made, an added step runs first, and it may only succeed.
"""

import heapq
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from math import inf
from typing import NamedTuple, TypeAlias

from durable_core import keys
from durable_core._kernel.calls import Call, Child, Patch, Signal, Sleep, is_step
from durable_core._kernel.journal import Journal, Placed, Trace
from durable_core._kernel.machine.cancellation import Cancellation
from durable_core._kernel.machine.deploys import Deploys
from durable_core._kernel.machine.lone_waits import ending_by_cause
from durable_core._kernel.machine.open_calls import OpenCalls
from durable_core._kernel.machine.scopes import Scopes
from durable_core.history import _engine_events as events
from durable_core.history._retries import attempt_key, read_attempt


class Delivery(NamedTuple):
    """An ending for the workflow. `is_added` is whether it comes before its place, at a gap."""

    call: Call
    ending: events.Ending
    is_added: bool = False


class Hold(NamedTuple):
    """The replay stands at a gap, until `added` has ended or the writer of the gap is known."""

    gap: Trace
    added: Call | None = None


Reaction: TypeAlias = Callable[[], object]
Next: TypeAlias = Delivery | Reaction | Hold | None


@dataclass(order=True, slots=True)
class _Ready:
    """An ending of an open call, or without one the first failed attempt of a step in a batch."""

    position: float
    call: Call = field(compare=False)
    ending: events.Ending | None = field(compare=False)


class Order:
    """Picks what one replay sees next."""

    def __init__(
        self,
        journal: Journal,
        calls: OpenCalls,
        deploys: Deploys,
        cancellation: Cancellation,
        scopes: Scopes,
    ) -> None:
        self._journal = journal
        self._calls = calls
        self._deploys = deploys
        self._cancellation = cancellation
        self._scopes = scopes
        self._ready: list[_Ready] = []
        self._backing_off: set[Call] = set()
        journal.news.clear()

    def notice(self, call: Call) -> None:
        """Queues what the journal has for an open call."""
        if (placed := self._journal.ending_of(call)) is not None:
            heapq.heappush(self._ready, _Ready(placed.position, call, placed.ending))
        if self._journal.records.has_failures and call not in self._backing_off:
            self._notice_backoff(call)

    def _notice_backoff(self, call: Call) -> None:
        first = attempt_key(call.key, 1)
        if call.batch is not None and is_step(call.work) and first in self._journal.positions:
            attempt = read_attempt(self._journal.records[first])
            if attempt is not None and attempt.due is not None:
                self._backing_off.add(call)
                heapq.heappush(self._ready, _Ready(self._journal.positions[first], call, None))

    def take_next(self) -> Next:
        """Returns what the quiet workflow gets now, or `None` if the journal has nothing for it."""
        if (stop := self._scopes.next_stop()) is not None:  # an attempt has failed meanwhile
            return stop
        position = self.next_position
        first = self._ready[0] if self._ready else None
        gap = self._deploys.gap(position)
        lone = self._calls.only if first is None else None
        if lone and not is_step(lone.work) and (placed := self.lone_ending(lone, gap)):
            return self._deliver(lone, placed)
        if gap is None and first is not None and first.position == position:
            gap = self._unexplained_interruption(first)
        if gap is not None and (at_gap := self._at_gap(gap)) is not None:
            return at_gap
        if (stop := self._scopes.next_stop(position)) is not None:
            return stop
        recorded = self._journal.cancellation
        if recorded is not None and recorded[0] == position and self._cancellation.reason is None:
            return partial(self._cancellation.begin, recorded[1].reason)
        return None if first is None else self._take_ready()

    @property
    def next_position(self) -> float:
        """Where the next event for the workflow stands, if there is any."""
        first = self._first_ready()
        position = inf if first is None else first.position
        recorded = self._journal.cancellation if self._cancellation.reason is None else None
        return position if recorded is None else min(position, recorded[0])

    @property
    def next_call(self) -> Call | None:
        """The open call with the earliest ending."""
        first = self._first_ready()
        return None if first is None or first.ending is None else first.call

    def _first_ready(self) -> _Ready | None:
        news = self._journal.news
        while news:
            if (call := self._calls.get(news.popleft())) is not None:
                self.notice(call)
        while self._ready and not self._is_current(self._ready[0]):
            heapq.heappop(self._ready)
        return self._ready[0] if self._ready else None

    def _is_current(self, ready: _Ready) -> bool:
        """A timer may have taken another name since."""
        is_renamed = ready.ending is not None and ready.ending.call != ready.call.name
        return ready.call in self._calls and not is_renamed

    def _take_ready(self) -> Delivery | Reaction:
        ready = heapq.heappop(self._ready)
        if ready.ending is not None:
            return self._deliver(ready.call, Placed(ready.position, ready.ending))
        batch = ready.call.batch
        assert batch is not None
        return partial(batch.on_backoff, ready.call.key)

    def _deliver(self, call: Call, placed: Placed) -> Delivery:
        if not isinstance(call.work, Patch):  # an added one has its record at the end
            self._deploys.reached = max(self._deploys.reached, placed.position)
        return Delivery(call, placed.ending)

    def lone_ending(self, call: Call, gap: Trace | None = None) -> Placed | None:
        """Returns the ending of the only open call, if no cancellation can have come first."""
        journal = self._journal
        if self._cancellation.is_exposed(call) or self._scopes.is_stopped(call):
            return None
        if self._cancellation.reason is None and keys.CANCEL in journal.records:
            if journal.cancellation is not None:
                has_gone_on = journal.cancellation[1].waiting != call.name
            else:
                has_gone_on = gap is not None and journal.knows_writer(gap.record)
            if not has_gone_on:
                return None
        placed = ending_by_cause(journal, call, journal.known_until)
        may_be_given_up = placed is not None and isinstance(placed.ending, events.FailedWith)
        return None if may_be_given_up and self._cancellation.reason is not None else placed

    def _unexplained_interruption(self, first: _Ready) -> Trace | None:
        """Returns a gap if a step was interrupted here, and the code has yet to cancel it."""
        if isinstance(first.ending, events.WasInterrupted) and not first.call.is_interrupted:
            return Trace(first.position, first.call.key, events.EVENTS)
        return None

    def _at_gap(self, gap: Trace) -> Delivery | Hold | None:
        """Returns what comes before a gap, or `None` if the code may no longer make that call."""
        journal = self._journal
        added = self._deploys.added_call(self._scopes.is_halted)
        waits = self._rival_waits()
        if added is None and not waits:
            return None
        if not journal.knows_writer(gap.record):  # an early answer is no gap
            return Hold(gap)
        if added is not None:
            placed = journal.ending_of(added)
            return Hold(gap, added) if placed is None else Delivery(added, placed.ending, True)
        return self._formerly_lone(waits, gap)

    def _rival_waits(self) -> list[Call]:
        """Returns the waits without an ending, unless one is alone and has nothing to fear."""
        if len(self._calls) == 1 and keys.CANCEL not in self._journal.records:
            return []
        waits = (call for call in self._calls if isinstance(call.work, Sleep | Signal | Child))
        left = (call for call in waits if not self._scopes.is_stopped(call))
        return [call for call in left if self._journal.ending_of(call) is None]

    def _formerly_lone(self, waits: list[Call], gap: Trace) -> Delivery | Hold | None:
        """Ends a wait that had ended alone, before a deploy put a timer or a task beside it."""
        written = self._journal.written.get(gap.record)
        if written is None:
            is_loaded = self._journal.positions.get(gap.record, inf) < self._journal.loaded
            return Hold(gap) if is_loaded else None
        for call in waits:
            placed = ending_by_cause(self._journal, call, written.at, gap.position)
            if placed is not None and not self._cancellation.is_exposed(call):
                return self._deliver(call, placed)
        return None
