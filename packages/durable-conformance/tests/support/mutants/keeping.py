"""The lab's store with `Affinity`. Each rule is a method, so that a mutant can replace it.

The grace belongs to the wakeup here, whereas the real stores have one for each keeper.
"""
# mypy: ignore-errors

import asyncio
import heapq
from dataclasses import dataclass
from datetime import datetime, timedelta

from durable_conformance._instants import earlier
from durable_conformance.memory import _store
from durable_conformance.memory._queue import Hint
from durable_core.contract import Turn
from durable_core.keys import check_duration
from mutants.harness import LabHarness
from mutants.store import Durable


@dataclass
class Preference:
    keeper: "Keeping"
    token: int
    until: datetime
    deadline: datetime | None = None  # the end of the grace, once that has begun


class Keeping(Durable):
    """One worker's store object. Its `begin` does not check its arguments."""

    def __init__(self, link, **options):
        super().__init__(link, **options)
        self.preferences = vars(link.store).setdefault("preferences", {})
        self.wakeups = link.store._queue(self._queue)
        self.periods = {}
        self.has_room = True
        self.room = 1  # while it has any

    # ---------------------------------------------------------------------------------- as a keeper

    def prefer(self, turn, period, /):
        check_duration(period, "period")
        self.periods[turn.holder] = period

    async def pause(self, turn, due, /, **report):
        await super().pause(turn, due, **report)
        self.become_keeper(turn.holder)

    def become_keeper(self, holder):
        period = self.periods.pop(holder, None)
        if period is not None and holder.token == self.last_token(holder.workflow):
            until = self.memory.clock.now() + period
            self.preferences[holder.workflow] = Preference(self, holder.token, until)
            self.has_room = True

    def note_turns(self, count, limit, waits):
        if waits:
            self.room = max(limit - count, 1)
        if waits and count == limit:
            self.step_aside()
        elif waits:
            self.has_room = True

    def stop(self):
        self.step_aside()

    def step_aside(self):
        self.has_room = False
        self.wakeups.wake_sleepers()

    # -------------------------------------------------------------------------------- which is left

    def last_token(self, workflow):
        claim = self.memory.see(workflow).ledger.claim
        return claim and claim.token

    def is_current(self, workflow, preference):
        return preference.token == self.last_token(workflow)

    def defers_to(self, keeper):
        return keeper is not self and keeper.has_room and keeper._queue == self._queue

    def grace(self):
        return timedelta(milliseconds=500)

    def leaves(self, workflow, now, waits):
        preference = self.preferences.get(workflow)
        if not waits or preference is None or preference.until <= now:
            return False
        if not self.is_current(workflow, preference) or not self.defers_to(preference.keeper):
            return False
        preference.deadline = preference.deadline or now + self.grace()
        return now < preference.deadline

    def fits(self, workflow, left):
        keeper = self.preferences[workflow].keeper
        return sum(self.preferences[one].keeper is keeper for one in left) < keeper.room

    # --------------------------------------------------------------------------------------- taking

    async def begin(self, wait, budget, /, *, limit=1, worker=""):
        def look(now):
            return self.take(now, budget, limit, worker, waits=bool(wait))

        try:
            await _store.entered(self._home)
            turns = await self.memory._found(self.sleepers, wait, look, lambda: self.next_look)
        except asyncio.CancelledError:
            if wait:
                self.stop()
            raise
        return [Turn(turn.holder, turn.delivery, self._view(turn)) for turn in turns or ()]

    def sleepers(self):
        return self.wakeups.sleepers

    def take(self, now, budget, limit, worker, *, waits):
        turns, left = [], []
        while len(turns) < limit and (workflow := self.next_workflow(now, left)) is not None:
            if self.leaves(workflow, now, waits) and self.fits(workflow, left):
                left.append(workflow)
            elif turn := self.memory._begin(
                workflow, self._queue, now, self._lease, budget, worker
            ):
                turns.append(turn)
        times = [self.wakeups.next_due(), *self.deadlines(left)]
        self.next_look = min(filter(None, times), default=None)
        for workflow in left:
            self.leave_in_queue(workflow, now)
        self.note_turns(len(turns), limit, waits)
        return turns or None

    def next_workflow(self, now, left):
        return self.wakeups.pop(now)

    def deadlines(self, left):
        return [self.preferences[workflow].deadline for workflow in left]

    def leave_in_queue(self, workflow, now):
        queue = self.wakeups
        position = queue._taken_at[workflow]
        order = earlier(position.due, queue._ahead.get(workflow, timedelta(0)))
        due = queue.wakeups[workflow].due
        heapq.heappush(queue._hints, Hint(order, position.drawn, workflow, due))


class KeepingHarness(LabHarness):
    """For the cases of `Affinity`."""

    name = "lab with keepers"
    durable = Keeping
