"""The body of a schedule.

Each round waits for the next run or for a message, acts, and ends with `Again`.

Workers of different releases continue each other's rounds. So the names of the calls stay, a round
reads one message at most, and a new field of `State` or `Change` has a default.
"""

from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from itertools import islice
from typing import Generic, TypeVar

from durable_core import Durable, Entry, NotParsed, Run, start, tell
from durable_core.contract import Streams
from durable_core.events import log
from durable_core.keys import INPUT, SCHEDULE
from durable_core.parsing import parsed
from durable_flow._plan import Backlog, Plan, problem_with, runs_to_start, times

E = TypeVar("E")

# how many runs a round starts when no message waits; the next round continues from there
_MOST_AT_ONCE = 101
_REMINDER = timedelta(hours=1)  # how often a schedule without a valid plan says so
_CAUSES = {
    "last": 'no worker came in time, and missed="last" starts only the latest',
    "none": 'no worker came within five minutes, and missed="none"',
}


@dataclass(frozen=True, slots=True)
class State:
    """The input of one round of a schedule.

    `due` is the next run, and `notice` the latest thing that operators were told.
    """

    plan: Plan
    due: datetime
    paused: bool = False
    notice: str = ""


@dataclass(frozen=True, slots=True)
class Change:
    """A message to a schedule."""

    plan: Plan | None = None
    paused: bool | None = None


_NO_PLAN = Plan("", "UTC", "last")  # takes the place of one that cannot be read


class Round(Generic[E]):
    """One round of a schedule."""

    def __init__(self, durable: Durable[E], run: Run[E]) -> None:
        self._durable = durable
        self._run = run
        self._name = run.workflow.removeprefix(SCHEDULE)
        self._notice = ""

    async def next_state(self) -> State:
        """Runs the round, and returns the input of the next one."""
        stored = await self._run.input(object)
        began = await self._run.now("began")
        state = self._read_state(stored, began)
        problem: str | None = "its plan cannot be read"
        if state.plan != _NO_PLAN:
            problem = problem_with(state.plan, began)
        if problem is not None:
            await self._report(
                "no plan", f"starts nothing until schedule() is called with a valid plan: {problem}"
            )
            timeout: timedelta | None = _REMINDER
        else:
            timeout = None if state.paused else state.due - began
        state = await self._wait_and_act(state, timeout, has_plan=problem is None)
        return replace(state, notice=self._notice or state.notice)

    def _read_state(self, stored: object, now: datetime) -> State:
        """Returns the state. Of one whose plan cannot be read it keeps the rest."""
        with suppress(NotParsed):
            return parsed(self._run.workflow, INPUT, State, stored)
        match stored:
            case {"due": str(due), "paused": bool(paused)}:
                with suppress(NotParsed):
                    return State(_NO_PLAN, parsed(self._run.workflow, INPUT, datetime, due), paused)
            case _:
                pass
        return State(_NO_PLAN, now)

    async def _wait_and_act(
        self, state: State, timeout: timedelta | None, *, has_plan: bool
    ) -> State:
        try:
            if timeout is not None and timeout <= timedelta(0):
                messages = await self._run.pending("change", Change, after=None, limit=1)
            else:
                messages = await self._run.receive(
                    "change", Change, after=None, limit=1, timeout=timeout
                )
        except NotParsed:  # it counts as read all the same
            await self._ignore_message()
            return state
        now = await self._run.now("woke")
        if messages:
            return await self._apply(state, messages[0], now, has_plan=has_plan)
        if state.paused or not has_plan:
            return state
        due = Backlog(state.plan, state.due, now)
        return replace(state, due=await self._start_or_skip(due, now, most=_MOST_AT_ONCE))

    async def _apply(
        self, state: State, message: Entry[Change], now: datetime, *, has_plan: bool
    ) -> State:
        """Returns the state after a message.

        It takes effect at the moment when it was sent. [RUN-SCHEDULE-CHANGE]
        """
        change = message.value
        problem = None if change.plan is None else problem_with(change.plan, now)
        if problem is not None or change == Change():
            await self._ignore_message(problem)
            return state
        changed = replace(
            state,
            plan=change.plan or state.plan,
            paused=state.paused if change.paused is None else change.paused,
        )
        if changed == state or (change.plan is None and not has_plan):
            return changed
        if not has_plan:  # the runs since it got stuck are missed runs of the plan that was meant
            return replace(changed, due=next(times(changed.plan, state.due - timedelta.resolution)))
        sent = await self._run.step("sent", self._sent_at, message.key, now)
        due = Backlog(state.plan, state.due, sent)
        if state.paused:
            await self._skip(due, "the schedule was paused")
        else:
            await self._start_or_skip(due, now)
        return replace(changed, due=next(times(changed.plan, sent)))

    async def _sent_at(self, key: str, now: datetime) -> datetime:
        """Returns when the store received a message, or `now` if the history is unreadable."""
        try:
            history = await self._durable.checkpointer.history(self._run.workflow)
        except NotParsed:
            return now
        return history[key].at

    async def _start_or_skip(
        self, due: Backlog, now: datetime, *, most: int | None = None
    ) -> datetime:
        """Starts or skips the runs that are due, and returns when the first of the others is."""
        started = runs_to_start(due, now)
        await self._skip(due.before(started.first), _CAUSES.get(due.plan.missed, ""))
        following = started.first
        for time in islice(started, most):
            await self._run.step(f"start {time.isoformat()}", self._start, time)
            following = next(times(due.plan, time))
        return following

    async def _start(self, due: datetime) -> None:
        await start(self._durable, f"{self._name}/{due.isoformat()}", due)

    async def _skip(self, skipped: Backlog, cause: str) -> None:
        if skipped:
            await self._report("skip", f"skipped {skipped.describe()}: {cause}")

    async def _ignore_message(self, problem: str | None = None) -> None:
        cause = problem or "a schedule takes only those of schedule() and pause()"
        await self._report("ignore", f"ignored a message: {cause}")

    async def _report(self, step: str, notice: str) -> None:
        """Logs a notice and publishes it for the console.

        The stream and the next input both outlive the round. [RUN-SCHEDULE-SKIPPED]
        """
        self._notice = notice
        await self._run.step(step, self._publish, notice)

    async def _publish(self, notice: str) -> None:
        log.warning("%s: %s", self._run.workflow, notice)
        if isinstance(self._durable.checkpointer, Streams):
            tell(notice)
