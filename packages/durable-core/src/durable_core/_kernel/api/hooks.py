"""The hooks of `durable_core.hooks`, for one replay."""

from collections.abc import Awaitable, Callable, Coroutine, Iterable, Mapping
from contextlib import AbstractContextManager
from types import FrameType
from typing import TypeVar, cast

from durable_core._again import Again
from durable_core._kernel.api.caller import Caller
from durable_core._kernel.api.relay import Relay
from durable_core._kernel.api.steps import StepCalls
from durable_core._kernel.api.waits import WaitCalls
from durable_core._kernel.calls import Watch
from durable_core._operations.carrying import context_within
from durable_core.contract import T
from durable_core.history import History
from durable_core.hooks._checked import NotesView
from durable_core.hooks._entities import Handover, LastCheck
from durable_core.hooks._relay import FindObstacle, Obstacle
from durable_core.hooks.attempt import Attempts
from durable_core.hooks.gate import Gates
from durable_core.hooks.note import Notes
from durable_core.hooks.turn import TurnListener
from durable_core.hooks.wait import Found, Pause, Waits

Listener = TypeVar("Listener", bound=TurnListener)


class Hooks:
    """Implements `FlowHooks`."""

    def __init__(self, caller: Caller, steps: StepCalls, gates: Gates, turns: "Turns") -> None:
        self.notes: Notes = WorkflowNotes(caller)
        self.attempts: Attempts = steps
        self.waits: Waits = LibraryWaits(caller)
        self.gates = gates
        self.turns = turns


class WorkflowNotes(NotesView):
    """Asks the store on the application's loop, while the workflow stands still."""

    def __init__(self, caller: Caller) -> None:
        super().__init__(caller.records)
        self._loop = caller.machine.loop

    async def note(self, key: str, value: object, /) -> None:
        await self._outside(super().note(key, value))

    async def refresh(self) -> None:
        await self._outside(super().refresh())

    async def check_claim(self) -> None:
        await self._outside(super().check_claim())

    def _outside(self, request: Coroutine[object, object, None]) -> Awaitable[None]:
        return self._loop.outside(request) if self._loop.is_current else request


class LibraryWaits:
    """Implements `Waits`."""

    def __init__(self, caller: Caller) -> None:
        self._caller = caller

    async def call(
        self, key: str, look: Callable[[], Awaitable[Found | Pause]], /, *, other: str = ""
    ) -> object:
        self._caller.begin(key)
        await self._caller.call(key, Watch(look, other), key)
        return self._caller.records[key]

    @property
    def is_isolated(self) -> bool:
        probe = self._caller.records.hooks.probe
        return probe is not None and probe.is_isolated

    def parsing(self, result: object, /) -> AbstractContextManager[None]:
        return self._caller.parsing(result)


class TurnState:
    """How far a pass has come, for the turn hook of each of its replays.

    Attributes:
        around_worker: The `carrying` block outside the workflow function, if any.
        find_obstacle: Says why the cache must not keep a function that runs in a thread. It gets
            the frames of the workflow's tasks.
    """

    def __init__(self, around_worker: object) -> None:
        self.around_worker = around_worker
        self.is_suspending = False
        self.has_ended = False
        self.is_cancelling_failure = False  # no call can raise `Cancelled`, but sagas may undo
        self.is_never_cached = False
        self.find_obstacle: Callable[[Iterable[FrameType]], Obstacle | None] | None = None


class Turns:
    """Implements `FlowTurns`."""

    def __init__(
        self, caller: Caller, steps: StepCalls, waits: WaitCalls, state: TurnState
    ) -> None:
        self._waits = waits
        self._steps = steps
        self._has_relay = False
        self._caller = caller
        self._machine = caller.machine
        self._state = state

    @property
    def is_closing(self) -> bool:
        return self._machine.is_closed or self._machine.failures.has_skipped

    @property
    def is_suspending(self) -> bool:
        return self._machine.is_closed and self._state.is_suspending

    @property
    def has_ended(self) -> bool:
        return self._state.has_ended

    def listener(self, create: Callable[[Notes], Listener], /) -> Listener:
        records = self._caller.records
        if create not in records.hooks.listeners:
            records.hooks.listeners = {**records.hooks.listeners, create: create(records)}
        return cast("Listener", records.hooks.listeners[create])  # which `create` has made

    def relay(self, find_obstacle: FindObstacle, module: str, /) -> Relay:
        if self._has_relay:  # it knows one thread only
            self.never_cache()
        self._has_relay = True
        relay = Relay(self._caller, self._steps, module)
        self._state.find_obstacle = lambda frames: find_obstacle(lambda: relay.guarded_line(frames))
        return relay

    @property
    def request(self) -> "RequestTurn":
        return RequestTurn(self._caller)

    def chosen_context(self, workflow: str, /) -> Mapping[str, object] | None:
        return context_within(self._state.around_worker, workflow)

    def on_stray_signal(self, warn: Callable[[str, str], None], /) -> None:
        self._caller.records.hooks.on_unasked_signal = warn

    def leave_to_next_iteration(self, read: str, /) -> bool:
        main = self._machine.main
        has_returned = main.task.done() and not main.task.cancelled() and main.error is None
        if is_late := has_returned and isinstance(main.task.result(), Again):
            self._waits.leave_unread(read)
        return is_late

    def never_cache(self) -> None:
        self._state.is_never_cached = True

    def note_handled(self) -> None:
        self._waits.side.note_messages(None)

    def name_in_log(self, _hidden: str, _name: str, /) -> None:
        """Does nothing: the log names no look at the clock."""


class RequestTurn:
    """Implements the `RequestTurn` of an entity."""

    def __init__(self, caller: Caller) -> None:
        self._machine = caller.machine
        self._records = caller.records
        self._handover = caller.records.handover or Handover()
        self.lapses = self._handover.lapses
        self.may_log_messages = self._handover.may_log_messages
        self.calls = caller.machine.calls.named

    @property
    def earlier(self) -> History:
        return self._records.loaded

    @property
    def has_begun_work(self) -> bool:
        return self._machine.calls.has_begun_work

    def outside(self, work: Coroutine[object, object, T], /) -> Awaitable[T]:
        awaited = self._machine.loop.outside(work)
        self._machine.loop.errands.set_free(awaited)  # a request may need more than one lease
        return awaited

    def hand_over(self, report: object, check: LastCheck | None, /) -> None:
        self._handover.report = report
        self._handover.check = check
