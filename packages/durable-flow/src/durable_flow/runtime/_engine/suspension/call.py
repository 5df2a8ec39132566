"""`Call`, one open call of a run, and the protocols of the parts that `Calls` works with."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Coroutine, Generator, Iterable, Mapping
from dataclasses import dataclass
from typing import NoReturn, Protocol

from durable_core.contract import Wait
from durable_core.frozen import contextmanager
from durable_flow.runtime._engine.lane.timers import Timer
from durable_flow.runtime._engine.suspension.outside import Outside
from durable_flow.runtime._introspection.tasks import Task
from durable_flow.runtime._introspection.uncancellable import until_done


@dataclass(slots=True, eq=False)
class Call:
    """One call of the run. The call waits while there is a `wait`, and is in flight otherwise.

    It is the `GatedCall` of the gate hook. Members that the reference does not show are private.

    Attributes:
        key: The name of the call.
        made_in: The `scope` in which the call was made.
        effect: Whether the step function is running now.
        once: Whether the step function may run only once.
        spared: Cancels a step function that continues although the step was cancelled.
        is_woken_early: Whether new records have ended the wait, and not the deadline.
        interrupted: A limit calls this when the step is cancelled and cannot end immediately.
        poll: The seconds after which the wait ends, if the pass is still running.
    """

    key: str
    task: Task
    made_in: object
    effect: bool = False
    once: bool = False
    spared: Callable[[], object] | None = None
    wait: Wait | None = None
    answer: asyncio.Future[None] | None = None
    timer: asyncio.TimerHandle | None = None
    is_woken_early: bool = False
    interrupted: Callable[[], object] = lambda: None
    poll: float | None = None
    # For a call of the wait hook, what it last waited for; this tells it from a sleep.
    _pause: Wait | None = None
    _following: Wait | None = None  # the last wait that was given to `follow`
    # The two callbacks that `checking` sets for the length of its block.
    _before_function: Callable[[], Awaitable[None]] | None = None
    _take_extra_time: Callable[[], float] | None = None

    def go_on(self, error: BaseException | None = None) -> None:
        """Ends the call's wait, if any. Given an error, the wait raises the error."""
        if self.answer is None or self.answer.done():
            return
        if error is None:
            self.answer.set_result(None)
        else:
            self.answer.set_exception(error)

    # The members of `GatedCall`, which limits and guards use

    @property
    def is_waiting(self) -> bool:
        return self.answer is not None

    @property
    def is_woken(self) -> bool:
        return self.answer is not None and self.answer.done()

    def follow(self, wait: Wait, /) -> None:
        self._following = wait

    async def complete[T](self, request: Coroutine[object, object, T], /) -> T:
        asking = asyncio.create_task(request)
        await until_done(asking, self.interrupted)
        return asking.result()

    @contextmanager
    def checking(
        self, before_function: Callable[[], Awaitable[None]], take_extra_time: Callable[[], float]
    ) -> Generator[None]:
        self._before_function, self._take_extra_time = before_function, take_extra_time
        try:
            yield
        finally:
            self._before_function = self._take_extra_time = None


@dataclass(slots=True, eq=False)
class Each:
    """The state of one `run.each` call, which all of its steps share.

    Attributes:
        ordered_as: Its name in the recorded order and in markers. Its steps are not ordered singly.
        slots: Keeps the running steps to `at_once`.
        make_room: Lets another step begin in place of the named step, while the `each` runs.
    """

    ordered_as: str
    slots: asyncio.Semaphore
    make_room: Callable[[str], None] | None


class Timing(Protocol):
    """The part of `Deadlines` that `Calls` and the cancellation code use."""

    def limit_shields(self, timers: Iterable[Timer]) -> None:
        """Sets the timers that limit how long a cancellation waits for a shield."""

    def is_over_after_end(self, timer: Timer) -> bool:
        """Returns whether a timeout has expired, once the workflow function has ended."""
        ...

    def log_unrecorded(self) -> None:
        """Logs the timers that get no recorded deadline, as the pass suspends mid-replay."""


class Ordering(Protocol):
    """The part of `Order` that `Calls` needs. `Order` has the details."""

    is_moving: bool

    @property
    def deadlines(self) -> Timing:
        """The deadlines of the pending timers."""
        ...

    @property
    def delays_steps(self) -> bool: ...
    def begin_wait(self, key: str) -> None: ...
    def begin_write(self, key: str) -> None: ...
    def interrupt(self, key: str) -> None: ...
    def expects_return(self, key: str) -> bool: ...
    def callers(self) -> list[Task]: ...
    def is_next(self, key: str) -> bool: ...
    def position_passed_over(self, key: str) -> None: ...
    def keep_return(self, key: str) -> None: ...
    def keep_timers(self, *, is_complete: bool) -> bool: ...
    def require_open_calls(self) -> None: ...
    def release_cancelled(self) -> None: ...
    async def admit(self) -> None: ...


class Stalling(Protocol):
    """The part of `Stall` that `IdleCheck` uses, to unblock a replay that is stuck."""

    @property
    def awaits_interruption(self) -> bool: ...
    def expects_outside_event(self) -> bool: ...
    def is_blocked(self) -> bool: ...
    def sleepers(self) -> set[Task | None]: ...
    def fire_timer(
        self, branches: Collection[Task], outside: Outside, *, is_patient: bool
    ) -> bool: ...
    def awaits_added_step(self) -> bool: ...
    def unblock(self, branches: Collection[Task], *, waits_outside: bool) -> bool: ...


class Waking(Protocol):
    """Raises `Cancelled` in the branches that are in no call. `Waker` has the details."""

    @property
    def may_hang(self) -> bool: ...
    def wake_strays(self, branches: Collection[Task], outside: Outside) -> bool: ...


class CancellationGate(Protocol):
    """The part of `Delivery` that raises `Cancelled` in the waiting calls of an idle workflow."""

    @property
    def is_delivered(self) -> bool: ...
    @property
    def waker(self) -> Waking: ...
    def next_released(self, at_gate: Collection[Call]) -> list[str]: ...
    def release(self, at_gate: list[Call], branches: Collection[Task]) -> bool: ...


class Listener(Protocol):
    """Polls the store for a pass that cannot suspend yet. `Listening` has the details."""

    @property
    def is_polling_for_timer(self) -> bool: ...
    def delays(self, timer: Timer) -> bool: ...
    def still_awaited(self, outside: Outside) -> Outside: ...
    def listen(self) -> None: ...
    def stop(self) -> None: ...


class Idling(Protocol):
    """Finds out when the workflow is idle. `IdleCheck` has the details."""

    def check_soon(self) -> None: ...
    def check_after_order(self) -> None: ...
    def forget(self) -> None: ...


class Keeper(Protocol):
    """The part of `Keeping` that caches a pass in the worker instead of suspending it."""

    def keep(self, waits: Mapping[Call, Wait], branches: Collection[Task]) -> bool: ...


class Stopped(BaseException):
    """Ends a branch of a saga that is being undone. `except Exception` does not catch it."""


class SagaHooks(Protocol):
    """The callbacks through which a saga stops its calls once it is being undone."""

    def is_saga(self, manager: object, /) -> bool:
        """Returns whether a context manager is a saga, which never swallows `Suspended`."""
        ...

    @property
    def is_unsaved(self) -> bool:
        """Whether a saga has completed, and `save` has yet to record that."""
        ...

    async def save(self) -> None:
        """Records which sagas have completed, as the workflow goes on or suspends."""

    async def before_effect(self) -> None:
        """Records which sagas are open, because a step or a child is about to begin."""

    def enter_call(self, key: str, /, *, is_protectable: bool) -> None:
        """Adds a call, whose name the running task has reserved, to the sagas around it."""

    def is_fallback(self, cleanups: Collection[object], /) -> bool:
        """Returns whether all of these blocks are an `except` around the running task's saga."""
        ...

    def shields(self, task: Task, /) -> bool:
        """Returns whether a task is in a saga that is past its point of no return."""
        ...

    def finishing_block(self, task: Task, /) -> str | None:
        """Returns the `Block.place` of the saga around a task, if at its point of no return."""
        ...

    def admit(self, call: Call, wait: Wait | None = None, /) -> None:
        """Raises `Stopped` if a call may not begin an attempt, a write or this wait."""

    def repeated_stop(self, key: str, /) -> Coroutine[object, object, NoReturn] | None:
        """Returns a coroutine that raises `Stopped`, if the call did so in an earlier pass.

        The coroutine raises even if a result has arrived for the call since.
        """

    def handle_error(self, key: str, error: BaseException, /) -> bool:
        """Reacts to the error of a call, and returns whether the call's name may be reused."""
        ...

    def leave_call(self) -> None:
        """Reacts to the end of the running task's call, in whichever way it has ended."""

    async def before_end(self, error: BaseException | None, /) -> None:
        """Lets the sagas end before the workflow function does. May raise in place of `error`."""

    async def after_failure(self, error: BaseException, /) -> None:
        """Reports the sagas that a failed or cancelled pass leaves open, once its branches end."""


def gate_wait(key: str) -> Wait:
    """Returns the wait of a call at the *gate*, where it waits for `Cancelled` to be raised.

    The wait has no deadline, and no record ends it.
    """
    return Wait("time", key, None)


def is_gate(wait: Wait | None) -> bool:
    """Returns whether a wait is that of a call which waits for `Cancelled` to be raised."""
    return wait is not None and wait == gate_wait(wait.key)


def is_at_gate(call: Call) -> bool:
    """Returns whether a call waits for `Cancelled`, with the `gate_wait` of its own key."""
    return call.wait == gate_wait(call.key)
