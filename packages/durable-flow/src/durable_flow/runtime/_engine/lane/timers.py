"""The timers that the branches of a pass have set, and their names in the recorded order.

A name has to be the same on every pass, also after a deploy. A timer has up to two:

- a timer's *origin* says which function of which branch set the timer: `sleep in poll/watch#2#7`;
- once the branch makes a call, the timer's *name* has that call instead: `timeout before quote#1`.

The name survives a deploy that adds timers or tasks. The origin survives a deploy that adds a step.

anyio also reads the clock, when a scope is entered and in `cancel_called`. A deadline that has
passed by then fires no timer, so the order does not record the deadline, and a replay may take
another path at that scope. A step's `timeout=` has no such limit.
"""

import asyncio
from collections.abc import Callable, Collection, Mapping, Sequence
from contextvars import Context, ContextVar
from datetime import datetime
from typing import Literal

from durable_flow.runtime._engine.branches import branch
from durable_flow.runtime._engine.lane.host import Arguments, Function
from durable_flow.runtime._introspection.callers import Setters, setters_of_timer
from durable_flow.runtime._introspection.tasks import Task, awaited_futures

type Kind = Literal["timeout", "scope", "wait", "sleep", "timer"]
"""What set a timer.

In order: `asyncio.timeout` or `wait_for`, an anyio scope, `asyncio.wait`, a sleep, anything else.
"""

_KINDS: dict[str, Kind] = {"wait_for": "timeout", "_wait": "wait", "sleep": "sleep"}
# The callback that `as_completed` schedules for its timeout.
_AS_COMPLETED = "_AsCompletedIterator._handle_timeout"

# the timers that a branch has set since its last call; tasks that it creates inherit them
_recent: ContextVar[tuple[Timer, ...]] = ContextVar("durable_recent_timers", default=())


class Callback:
    """The result of `loop.call_soon` in a lane, with the methods of `asyncio.Handle`."""

    __slots__ = ("args", "context", "function")

    def __init__(self, function: Function, args: Arguments, context: Context) -> None:
        self.function: Function | None = function
        self.args: Arguments = args
        self.context: Context = context

    def cancel(self) -> None:
        self.function = None
        self.args = ()
        self.context = Context()

    def cancelled(self) -> bool:
        return self.function is None

    def get_context(self) -> Context:
        return self.context


class Timer(Callback):
    """The result of `loop.call_at` in a branch. The order decides when the timer fires.

    Attributes:
        time: The deadline by the loop's own clock. `when` has the deadline by the clock of
            branches.
        branch: The path of the branch that set the timer.
        origins: Its origin, and the same named after a monitoring tool's wrapper.
        call: The first call that its branch made after it was set, or a task that it waits for.
        is_whole_task: The timer is a sleep, and the task has no other code.
        number: How many timers the lane had before.
        task: The task that set the timer, while pending.
        alarm: The loop's timer that makes this timer due.
        deadline: By the store's clock, if a pass has suspended while the timer was pending.
        recorded_as: The timer's name when that deadline was recorded.
        streak: See `Timers.streak_of`.
    """

    __slots__ = (
        "_timers",
        "_when",
        "alarm",
        "branch",
        "call",
        "deadline",
        "is_whole_task",
        "kind",
        "name",
        "number",
        "origin",
        "origins",
        "recorded_as",
        "streak",
        "task",
        "time",
    )

    def __init__(
        self,
        function: Function,
        args: Arguments,
        context: Context,
        timers: Timers,
        when: float,
        time: float,
    ) -> None:
        super().__init__(function, args, context)
        self._timers = timers
        self._when = when
        self.time: float = time
        setters = setters_of_timer()
        self.kind: Kind = _kind_of(function, setters.inner)
        self.is_whole_task: bool = self.kind == "sleep" and not setters.outer
        self.branch: str = branch.get().path
        self.origins: tuple[str, str] = _next_origins(self.kind, setters)
        self.origin: str = timers.choose_origin(*self.origins)
        self.name: str = self.origin
        self.call: str | None = None
        self.number: int = timers.count
        self.task: Task | None = asyncio.current_task()
        self.alarm: asyncio.Handle | None = None
        self.deadline: datetime | None = None
        self.recorded_as: str = ""
        self.streak: int = 0

    def when(self) -> float:
        return self._when

    def cancel(self) -> None:
        super().cancel()
        self._timers.remove(self)

    @property
    def wakes_its_task(self) -> bool:
        """Whether firing resumes the task (a sleep or `asyncio.wait`), instead of cancelling."""
        return self.kind in ("sleep", "wait")

    @property
    def is_of_as_completed(self) -> bool:
        """Whether this is the timeout of an `as_completed`. Its recorded kind is just "timer"."""
        return getattr(self.function, "__qualname__", "") == _AS_COMPLETED

    @property
    def is_pending(self) -> bool:
        """Whether the timer has neither fired nor been cancelled."""
        return self._timers.pending.get(self.name) is self


def kind_in(name: str) -> str:
    """Returns the kind in a timer's name: "timeout" for `timeout before quote#1`."""
    return name.partition(" ")[0]


def setter_in(origin: str) -> str:
    """Returns a timer's origin without its branch and number, such as `sleep in poll`."""
    return origin.partition("/")[0].partition("#")[0]


def _next_origins(kind: Kind, setters: Setters) -> tuple[str, str]:
    """Returns two names for the branch's next timer, by the function that sets it.

    The first ignores a monitoring tool's wrapper. The second is named after that wrapper, as it may
    be in a stored order.
    """
    place = branch.get()
    if setters.former_outer != setters.outer:
        place.keep_former()
    origin = place.name_timer(f"{kind} in {setters.outer or 'a task'}")
    if place.former is None:
        return origin, origin
    return origin, place.former.name_timer(f"{kind} in {setters.former_outer or 'a task'}")


def _kind_of(callback: Function, setter: str) -> Kind:
    owner: object = getattr(callback, "__self__", None)
    if isinstance(owner, asyncio.Timeout):
        return "timeout"
    return "scope" if type(owner).__name__ == "CancelScope" else _KINDS.get(setter, "timer")


class Timers:
    """The asyncio timers of one pass.

    Attributes:
        pending: The timers that have neither fired nor been cancelled, by name.
        due: The pending timers that have expired, in order of expiry.
        count: How many were ever set.
        is_expected: Returns whether the recorded order has yet to fire a timer of a given name.
        when_ended: Is called when one fires or is cancelled.
    """

    def __init__(self) -> None:
        self.pending: dict[str, Timer] = {}
        self.due: dict[Timer, None] = {}
        self.count: int = 0
        self.is_expected: Callable[[str], bool] | None = None
        self.when_ended: Callable[[Timer], None] | None = None
        self._by_task: dict[Task | None, list[Timer]] = {}
        self._waits: dict[str | None, Timer] = {}  # the timeouts of `asyncio.wait`, by branch path
        self._counts: dict[str, int] = {}
        # Timers fired in a row, by the function that set them: see `streak_of`.
        self._streaks: dict[str, int] = {}
        self._streaks_since = 0  # how many timers had been set when a call last ended

    def ask_order(self, is_expected: Callable[[str], bool]) -> None:
        """Sets the function that tells whether the recorded order has yet to fire a timer."""
        self.is_expected = is_expected

    def call_when_ended(self, report: Callable[[Timer], None]) -> None:
        """Sets a callback that gets each timer when it fires or is cancelled."""
        self.when_ended = report

    def disconnect(self) -> None:
        """Drops both callbacks, which would keep the pass alive."""
        self.is_expected = self.when_ended = None

    def choose_origin(self, origin: str, former: str) -> str:
        """Returns `former` if the recorded order expects it, else `origin`. [RUN-LOOP-WRAPPED]

            first = asyncio.create_task(asyncio.sleep(a))  # a monitoring tool wraps both tasks
            second = asyncio.create_task(asyncio.sleep(b))
            await asyncio.wait([first, second], return_when=FIRST_COMPLETED)

        A stored order may have the winner under the name of the tool's wrapper, which is `former`.
        Under any other name the replay would not find the winner, and would run the race again.
        `pending` holds one timer for each name, so a name that is in use there is not taken.
        Test: `test_a_race_of_sleeps_named_after_a_wrapper_keeps_its_winner`.
        """
        is_former_free = former != origin and former not in self.pending
        if not is_former_free or self.is_expected is None:
            return origin
        return former if self.is_expected(former) else origin

    def add(self, timer: Timer) -> None:
        """Registers a timer that the calling branch has set."""
        self.count += 1
        if self._streaks:
            timer.streak = self._streaks.get(setter_in(timer.origin), 0)
        self.pending[timer.name] = timer
        self._by_task.setdefault(timer.task, []).append(timer)
        if timer.kind == "wait":
            self._waits[timer.branch] = timer
        _recent.set((*filter(_lacks_call, _recent.get()), timer))

    def mark_due(self, timer: Timer) -> None:
        """Marks a timer as expired and ready to fire."""
        self.due[timer] = None

    def unmark_due(self, timer: Timer) -> None:
        """Marks a timer as not expired."""
        self.due.pop(timer, None)

    def remove(self, timer: Timer) -> None:
        """Forgets a timer that fires or is cancelled."""
        if not timer.is_pending:
            return
        del self.pending[timer.name]
        self.due.pop(timer, None)
        if timer.kind == "wait":
            self._waits.pop(timer.branch, None)
        self._by_task[timer.task].remove(timer)
        if not self._by_task[timer.task]:
            del self._by_task[timer.task]
        if timer.alarm is not None:
            timer.alarm.cancel()
        timer.task = timer.alarm = None
        if self.when_ended is not None:
            self.when_ended(timer)

    def streak_of(self, timer: Timer) -> int:
        """Returns how many timers of the same function have fired in a row before this one.

        A long streak shows a polling loop. The count restarts whenever a call ends.

        Timers that were pending together count once.
        Test: `test_many_branches_with_a_few_timeouts_each_do_not_poll`.

        A timer around a call is no part of a streak.
        Test: `test_a_timeout_around_a_wait_is_kept_after_a_loop_has_polled`.
        """
        is_in_streak = timer.call is None and timer.number >= self._streaks_since
        return timer.streak if is_in_streak else 0

    def extend_streak(self, timer: Timer) -> None:
        """Counts a firing timer towards the streak of the function that set it."""
        setter = setter_in(timer.origin)
        self._streaks[setter] = max(self._streaks.get(setter, 0), self.streak_of(timer) + 1)

    def end_streaks(self) -> None:
        """Resets the counts of timers fired in a row, because a call has ended."""
        self._streaks.clear()
        self._streaks_since = self.count

    def set_by(self, task: Task) -> Sequence[Timer]:
        """Returns the pending timers of a task, the oldest first."""
        return self._by_task.get(task, ())

    def timeouts_in(self, task: Task) -> list[Timer]:
        """Returns the timeouts that a task is inside, the outermost first."""
        return [timer for timer in self.set_by(task) if timer.kind in ("timeout", "wait")]

    def around(self, task: Task, awaiters: Mapping[object, Task]) -> list[Timer]:
        """Returns the timers that can cancel a task, the outermost first."""
        chain = [task]
        while (outer := awaiters.get(chain[-1])) is not None and outer not in chain:
            chain.append(outer)
        timers = (timer for one in reversed(chain) for timer in self.set_by(one))
        return [timer for timer in timers if timer.kind == "timeout"]

    def name_after(self, call: str) -> None:
        """Renames the timers that the branch has set since its last call after the new `call`.

            for key in "new", "quote":  # a deploy has added "new"
                with suppress(TimeoutError):
                    await asyncio.wait_for(run.step(key, ask), 5)

        The timeout of "new" has the origin that the timeout of "quote" had. By origin alone, a
        replay would fire the recorded timeout at "new".
        Test: `test_an_added_step_with_a_timeout_does_not_get_the_timers_of_others`.
        """
        # Include the timeout of an `asyncio.wait` in the parent branch. The parent sets it after
        # creating this task, so this task has not inherited it in `_recent`.
        place = branch.get(None)
        around = None if place is None else self._waits.get(place.parent)
        for timer in _recent.get() if around is None else (around, *_recent.get()):
            if timer.call is None and self.pending.get(timer.name) is timer:
                del self.pending[timer.name]
                stem = f"{timer.kind} before {call}"
                self._counts[stem] = self._counts.get(stem, 0) + 1
                timer.name = f"{stem}#{self._counts[stem]}"
                timer.call = call
                self.pending[timer.name] = timer


def has_slept_since(count: int) -> bool:
    """Returns whether the branch's latest timer is a sleep, set after the first `count` timers."""
    return any(timer.kind == "sleep" and timer.number >= count for timer in _recent.get()[-1:])


def awaiters_among(branches: Collection[Task]) -> dict[object, Task]:
    """Maps each future that a branch awaits to that branch."""
    return {awaited: branch for branch in branches for awaited in awaited_futures(branch)}


def _lacks_call(timer: Timer) -> bool:
    return timer.call is None and timer.is_pending
