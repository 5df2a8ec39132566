"""One run of a scenario: its store, the faults that are planned, and what has happened."""

import sys
from collections import Counter
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import NamedTuple
from weakref import WeakSet

from durable_conformance.clock import ManualClock
from durable_conformance.memory import Memory, MemoryDurable
from durable_core import keys
from durable_core.backend.loop_guard import Home
from durable_core.contract import Listed
from durable_core.errors import Misconfigured
from durable_flow.entities._testing import works_for_entity
from durable_flow.runtime import cancel, result
from durable_flow.runtime.history import children, parent_of
from durable_flow.testing._io.origins import Watch
from durable_flow.testing._simulation.faults import NO_FAULT, Fault, Plan, Point
from durable_flow.testing._simulation.services import Call, Service
from durable_flow.testing._simulation.steps import Step
from durable_flow.testing._skipping import list_queued

_OUTAGE = timedelta(minutes=10)
_MOMENT = timedelta(milliseconds=1)


@dataclass(frozen=True)
class Place:
    """A point at which a fault can strike: a step's attempt, a `call` in it, a wait or a message.

    Attributes:
        name: The workflow's id and the call's key.
        by_count: Another name, for an id or a key that differs from trial to trial.
        group: What similar places share, of which a long scenario gets a sample.
        step: The step, or `None` for a wait or a message.
        ignores_cancel: Whether it lies in the request of an entity.
        attempt: Its step, as `Trial.identify` returns it, and the number of earlier attempts.
    """

    workflow: str
    name: str
    by_count: str
    group: str
    key: str
    step: Step | None
    point: Point
    call: Call | None
    ignores_cancel: bool
    attempt: tuple[object, int]

    def __str__(self) -> str:
        if self.point in (Point.MESSAGE, Point.UNREAD):
            return f"a message or signal to {self.workflow}"
        if self.point is Point.CANCELLATION:
            return f"the cancellation of {self.workflow}"
        if self.call is not None:
            return f"{self.call} in {self.step}"
        return str(self.step or f"the wait {self.key!r}")


@dataclass
class Attempts:
    """The attempts of one step.

    Attributes:
        has_returned: Whether its function has returned.
        is_repeated: Whether its function has begun again after that.
        failures: How many have failed.
        snoozes: How many have raised a job's `Snooze` instead.
        is_last_simulated: Whether the last one has failed by a fault.
        error: What its function has raised in the last one, other than a simulated error.
        calls: How many have come to each place inside the step, by its key.
        struck: Those of these places at which a fault has struck.
        has_lost_hooks: Whether a fault has struck a hook after its commit.
    """

    step: Step
    first_at: timedelta
    last_at: timedelta
    has_returned: bool = False
    is_repeated: bool = False
    failures: int = 0
    snoozes: int = 0
    is_last_simulated: bool = False
    error: BaseException | None = None
    calls: Counter[str] = field(default_factory=Counter[str])
    struck: list[Place] = field(default_factory=list[Place])
    has_lost_hooks: bool = False


@dataclass
class Absence:
    """A point at which all workers could pause until the next timer, for the fault `no worker`.

    Attributes:
        timers_before: The timers that were set by then.
        moves_the_end: Whether that call of `Simulation.run` would end later.
        has_time: Whether the scenario can wait for so long.
        next_timer: The first of the timers that were set in reaction to the message.
    """

    place: Place
    timers_before: set[datetime]
    moves_the_end: bool
    has_time: bool = False
    next_timer: datetime | None = None


class Event(NamedTuple):
    """A line of the timeline."""

    at: timedelta
    text: str
    is_fault: bool


class Refused(Misconfigured):
    """The scenario does what cannot be simulated, so it fails whatever the fault."""


class Stalled(TimeoutError):
    """A trial has run out of real time or of timers. Further trials might too, so none follows."""


class Trial:
    """The state that the parts of a simulation share.

    Attributes:
        pending: The faults that have not struck yet.
        homes: Those of the stores that the scenario may use.
        paused: The workflows whose waits have yet to be noted as places.
        seen_waits: The waits that have been noted, as `identify` returns them.
        cancelled: The id of the workflow that a fault has cancelled, or "".
        error: Why the trial has failed, even if the application has caught that.
        is_void: Whether a step has got past a fault as no real one could, so that nothing counts.
        failed: Why each workflow has first failed, which a later cancel would hide.
        io: With `fail_on_io`, what has been done outside a step.
    """

    def __init__(self, plan: Plan) -> None:
        self.plan = plan
        self.pending = dict(plan)
        self.clock = ManualClock()
        self.memory = Memory(self.clock)
        self.homes = WeakSet[Home]()
        self.store = OwnStore(self, self.memory)
        self.places: list[Place] = []
        self.struck: list[tuple[Fault, Place]] = []
        self.attempts: dict[object, Attempts] = {}
        self.timeline: list[Event] = []
        self.absences: list[Absence] = []
        self.paused: list[str] = []
        self.seen_waits: set[object] = set()
        self.cancelled = ""
        self.error: BaseException | None = None
        self.services: list[Service] = []
        self.is_over = False
        self.is_void = False
        self.failed: dict[str, str] = {}
        self.io: Watch | None = None
        self._down_until: dict[str | Service, datetime] = {}
        self._visits = Counter[str]()
        self._visits_of_groups = Counter[str]()

    @property
    def elapsed(self) -> timedelta:
        """The simulated time so far, in whole seconds."""
        return timedelta(seconds=round(self.clock.monotonic()))

    def note(self, text: str, *, is_fault: bool = False) -> None:
        """Adds a line to the timeline."""
        self.timeline.append(Event(self.elapsed, text, is_fault))

    def fail[Error: BaseException](self, error: Error) -> Error:
        """Keeps the first error, and returns this one to raise."""
        if self.error is None:
            self.error = error
        return error

    def begin_outage(self, service: str | Service) -> None:
        """Begins a ten-minute outage of a step function, by its name, or of a wrapped fake."""
        self._down_until[service] = self.clock.now() + _OUTAGE

    def is_down(self, service: str | Service) -> bool:
        """Returns whether an outage has begun, and not yet ended."""
        return service in self._down_until and self.clock.now() < self._down_until[service]

    def reach(
        self,
        workflow: str,
        key: str,
        group: str,
        step: Step | None = None,
        point: Point = Point.AROUND,
        call: Call | None = None,
    ) -> Fault:
        """Notes a place, and returns the fault that is planned for it."""
        name = f"{workflow} {key}"
        self._visits[name] += 1
        self._visits_of_groups[group] += 1
        if self._visits[name] > 1:
            name += f" #{self._visits[name]}"
        by_count = f"call {self._visits_of_groups[group]} of {group}"
        ignores_cancel = works_for_entity(self.store, workflow)
        identity = step and self.identify(workflow, step.key)
        earlier = self.attempts.get(identity)
        attempt = identity, earlier.failures + earlier.snoozes if earlier else 0
        place = Place(
            workflow, name, by_count, group, key, step, point, call, ignores_cancel, attempt
        )
        self.places.append(place)
        fault = self.pending.pop(name, NO_FAULT) or self.pending.pop(place.by_count, NO_FAULT)
        # An entity's request ignores a cancel, so the fault stays pending. `only=` can plan one
        # there, and so can a scenario that varies between runs.
        if Fault.CANCEL in fault and ignores_cancel:
            self.pending[name] = fault
            return NO_FAULT
        if fault:
            self.struck.append((fault, place))
        return fault

    def harmless_absences(self) -> list[Place]:
        """Returns the places at which `no worker` would leave the rest of this trial on time."""
        now = self.clock.now()
        on_time = (one for one in self.absences if one.next_timer is None or one.next_timer > now)
        return [one.place for one in on_time if one.has_time]

    def identify(self, workflow: str, key: str) -> object:
        """Returns a unique identity for a call, which also differs after an `Again`."""
        return workflow, self.memory.see(workflow).ledger.records.get(keys.LIFE), key

    async def list_all(self) -> list[Listed]:
        """Returns the application's workflows in the order of their passes: ids may be random."""
        every = *await self.store.workflows(limit=sys.maxsize), *await list_queued(self.store)
        # The rows of `list_queued` win, because only they have the timers of other queues.
        by_id = {one.workflow: one for one in every}
        own = (one for one in by_id.values() if not one.workflow.startswith(keys.OWN_WORKFLOWS))
        return sorted(own, key=lambda one: self.memory.see(one.workflow).ledger.issued)

    def attempts_of(self, step: Step) -> Attempts:
        """Notes that an attempt of a step begins, and returns that step's `Attempts`."""
        first = Attempts(step, self.elapsed, self.elapsed)
        attempts = self.attempts.setdefault(self.identify(step.workflow, step.key), first)
        attempts.last_at = self.elapsed
        return attempts

    async def cancel_family_of(self, workflow: str) -> None:
        """Cancels the topmost ancestor that is still at work, other than a schedule."""
        while parent := parent_of(await self.store.checkpointer.load(workflow)):
            is_gone = not await self.store.checkpointer.load(parent)
            if is_gone or parent.startswith(keys.SCHEDULE) or await result(self.store, parent):
                break
            workflow = parent
        if children(await self.store.checkpointer.load(workflow)):
            # A child orders its signals and the cancellation by time, so they must not have the
            # same one.
            self.clock.advance(_MOMENT)
        await cancel(self.store, workflow, "simulated")
        self.cancelled = workflow
        self.note(f"{workflow} is cancelled", is_fault=True)


class OwnStore(MemoryDurable):
    """A store that belongs to a trial."""

    def __init__(self, trial: Trial, memory: Memory, queue: str = "default") -> None:
        super().__init__(memory=memory, queue=queue)
        self._trial = trial
        trial.homes.add(self._home)
