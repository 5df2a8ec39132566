"""The fault `no worker`: a message or a cancellation waits in the store, and a timer passes.

No worker runs until just after the next timer, so that no timer is late. Only the reaction to the
message is late, and that must not upset the scenario's own timetable. So every trial notes where
the workers could pause. The search then tries the points at which, in that trial, the scenario had
time to spare, and did not reach a timer that the reaction had set.

With `no worker + cancel`, a cancellation follows the message instead. That needs no timer, and
takes none of the scenario's time.
"""

from collections.abc import AsyncGenerator, Collection, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from datetime import datetime, timedelta

from durable_core import keys
from durable_core.contract import Listed, Turn
from durable_flow.entities._testing import records_of
from durable_flow.runtime.history import parent_of
from durable_flow.runtime.history.starts import start_note
from durable_flow.testing._simulation.faults import Fault, Point
from durable_flow.testing._simulation.trial import Absence, OwnStore, Trial
from durable_flow.testing._skipping import list_queued, list_timers, queues_with_work

_JUST_AFTER = timedelta(seconds=1)
_SLACK = timedelta(hours=1)  # the extra time that the manual tells a scenario to allow
_TURN = timedelta(minutes=1)  # the budget of a turn that is held back


@dataclass(frozen=True)
class _Rest:
    """A snapshot of the store when no work is due: the open workflows by id, and all timers."""

    listed: dict[str, Listed]
    timers: set[datetime]


class Absences:
    """Finds where the fault `no worker` could be injected in one trial, and injects it."""

    def __init__(self, trial: Trial) -> None:
        self._trial = trial
        self._rest = _Rest({}, set())
        self._awaited: str | None = None
        self._end: datetime | None = None
        self._unanswered: list[Absence] = []
        self._overtaken: Collection[str] = ()

    async def begin_run(self, awaited: str | None, end: datetime | None) -> None:
        """Begins a call of `Simulation.run`, with what the scenario has sent since the last one."""
        self._awaited, self._end = awaited, end
        for absence in self._trial.absences:
            absence.has_time &= not absence.moves_the_end
        await self.note_arrivals()
        await self._cancel_while_unread()

    async def note_rest(self) -> None:
        """After the due work has run, notes the first new timer that each message led to."""
        if not self._unanswered:
            return
        timers = await self._timers()
        for absence in self._unanswered:
            absence.next_timer = min(timers - absence.timers_before, default=None)
        self._unanswered.clear()

    async def remember(self) -> None:
        """Takes a snapshot of the store, so that messages which are sent later can be noticed."""
        listed = _open(await self._trial.list_all())
        self._rest = _Rest({one.workflow: one for one in listed}, await self._timers())

    async def note_arrivals(self) -> None:
        """Notes a fault point if a workflow got a record since `remember`, and a timer is set.

        If the trial's plan has `no worker` there, the clock moves to just after that timer.
        """
        trial, now = self._trial, self._trial.clock.now()
        listed = await list_queued(trial.store)
        recipients = [one.workflow for one in listed if self._has_got_news(one)]
        if not recipients:
            return
        timers = {one for one in self._rest.timers | await self._timers() if one > now}
        if not timers:
            return
        first = min(recipients, key=lambda one: trial.memory.see(one).ledger.issued)
        is_cancelled = keys.CANCEL in trial.memory.see(first).ledger.records
        point = Point.CANCELLATION if is_cancelled else Point.MESSAGE
        fault = trial.reach(first, f"({point.name.lower()})", point.value, point=point)
        back_at = min(timers) + _JUST_AFTER
        absence = Absence(trial.places[-1], timers, moves_the_end=self._awaited is not None)
        absence.has_time = self._has_time_until(back_at, listed) and not self._has_deadline(listed)
        trial.absences.append(absence)
        self._unanswered.append(absence)
        if fault == Fault.NO_WORKER:
            trial.note("no worker runs", is_fault=True)
            trial.clock.advance(min(back_at, self._end or back_at) - now)
            trial.note("the workers are back", is_fault=True)
            self._overtaken = recipients

    @asynccontextmanager
    async def timers_first(self) -> AsyncGenerator[None]:
        """After `no worker`, holds back the recipients of messages while the block runs the rest.

        Real workers would take the timer's work and the message concurrently, and either may be
        quicker.
        """
        overtaken, self._overtaken = self._overtaken, ()
        held: list[tuple[OwnStore, Turn]] = []
        for queue in await queues_with_work(self._trial.store) if overtaken else ():
            store = OwnStore(self._trial, self._trial.memory, queue)
            others: list[Turn] = []
            while turns := await store.begin(timedelta(0), _TURN):
                held += [(store, one) for one in turns if one.holder.workflow in overtaken]
                others += [one for one in turns if one.holder.workflow not in overtaken]
            for turn in others:
                await store.put_back(turn)
        yield
        for store, turn in held:
            await store.put_back(turn)

    async def _cancel_while_unread(self) -> None:
        """Notes a fault point for each workflow with an unread message, and may cancel it."""
        trial, point = self._trial, Point.UNREAD
        for one in filter(self._has_got_news, await trial.list_all()):
            if keys.CANCEL in records_of(trial.store, one.workflow):
                continue
            if trial.reach(one.workflow, "(unread)", point.value, point=point):
                trial.note(f"no worker reads what was sent to {one.workflow}", is_fault=True)
                await trial.cancel_family_of(one.workflow)
                # Hold this workflow back, so that its parent first passes the cancellation on.
                self._overtaken = [one.workflow]

    def _has_got_news(self, one: Listed) -> bool:
        before = self._rest.listed.get(one.workflow)
        return before is not None and one.state == "due" and one.records > before.records

    def _has_time_until(self, back_at: datetime, listed: Sequence[Listed]) -> bool:
        if self._awaited is None:
            return self._end is not None and back_at + _SLACK <= self._end
        # A workflow and a duration together mean an `ask`, whose caller is waiting for the reply.
        if self._end is not None:
            return False
        # Without the fault, `sim.run` may end before the timer. So the timer may pass only if it
        # belongs to the awaited workflow or a descendant.
        now = self._trial.clock.now()
        every = *self._rest.listed.values(), *listed
        passed = (one for one in every if one.due is not None and now < one.due <= back_at)
        return all(self._is_in_awaited_family(one.workflow) for one in passed)

    def _is_in_awaited_family(self, workflow: str | None) -> bool:
        while workflow is not None and workflow != self._awaited:
            workflow = parent_of(records_of(self._trial.store, workflow))
        return workflow is not None

    def _has_deadline(self, listed: Sequence[Listed]) -> bool:
        """Returns whether an open workflow has a `deadline=`, which it may miss without workers."""
        store = self._trial.store
        return any(start_note(records_of(store, one.workflow)).deadline for one in _open(listed))

    async def _timers(self) -> set[datetime]:
        return {one for one in await list_timers(self._trial.store, ()) if one is not None}


def _open(listed: Sequence[Listed]) -> list[Listed]:
    return [one for one in listed if one.state not in ("finished", "failed")]
