"""Keeps the store's schedules as the jobs and the settings of a running worker declare them.

A worker of another deploy may create, change, move or delete a schedule when it starts. A running
worker restores its own declaration in the cases that `mend` lists, so the workers that remain after
a deploy or a rollback have the last word.

Clauses: [RUN-SCHEDULE-KEPT]
"""

from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from itertools import islice
from typing import Never

from durable_core import Durable, NotAsked
from durable_core.contract import Catalog, Listed, offers
from durable_core.keys import SCHEDULE
from durable_flow.runtime import delete, status
from durable_flow.runtime.events import log
from durable_flow.schedule._cron import normalize
from durable_flow.schedule._declaring import Target, apply_plan, checked_input, follow_job, id_of
from durable_flow.schedule._moving import complete_move
from durable_flow.schedule._options import NO_OPTIONS, RunOptions, pack_input
from durable_flow.schedule._overlap import exists
from durable_flow.schedule._oversleeping import is_oversleeping, warn_of_oversleeping
from durable_flow.schedule._placing import move_schedule, restore_schedule
from durable_flow.schedule._plan import Plan, problem_with, times
from durable_flow.schedule._priority import priority_of
from durable_flow.schedule._reading import latest_state
from durable_flow.schedule._state import State

_OVERDUE = timedelta(minutes=1)
# How long before a run one of two disagreeing workers stops changing the plan. That is long enough
# for the other worker's next check.
_TRUCE = timedelta(minutes=1)


@dataclass(slots=True)
class Wanted:
    """A schedule that the worker declares. With `may_move`, it belongs in the store's queue."""

    store: Durable[Never]
    target: Target
    plan: Plan
    input: object
    options: RunOptions = NO_OPTIONS
    may_move: bool = False
    _last_seen: State | None = field(default=None, init=False)
    # The previous deploy's plan, which `apply` has replaced.
    _replaced: Plan | None = field(default=None, init=False)
    _was_set_back: bool = field(default=False, init=False)

    @property
    def workflow(self) -> str:
        """The schedule's id."""
        return id_of(self.target)

    async def apply(self) -> None:
        """Creates, moves or updates the schedule, when the worker starts."""
        await complete_move(self.store, self.workflow)
        await self._remember()
        before = self._last_seen
        if before is not None and await self._is_misplaced(before):
            await self._move()
        await self._declare()
        after = self._last_seen
        if before and after and before.plan != after.plan and self._is_declared(before.plan):
            self._replaced = before.plan

    async def mend(self) -> None:
        """Undoes a deletion, a return to the previous plan, or a move to an unserved queue.

        Any other plan is a later deploy's, and stays.
        """
        if not await exists(self.store, self.workflow):
            await self._create_again()
        await self._remember()
        if self._last_seen is None:  # an interrupted move looks like a cancellation
            await complete_move(self.store, self.workflow)
        now = await self.store.scheduler.now()
        if self._last_seen is not None and self._last_seen.plan == self._replaced:
            await self._update_again(self._last_seen.plan, now)
        state = self._last_seen
        if state is None:
            return
        name = self.workflow.removeprefix(SCHEDULE)
        if not state.paused and is_oversleeping(state.plan, state.due, now):
            warn_of_oversleeping(name, state.due)
        elif await self._is_misplaced(state) and await self._is_neglected(state, now):
            log.warning("%s is overdue in another queue, and moves to this worker's", self.workflow)
            await self._move()

    async def _is_neglected(self, state: State, now: datetime) -> bool:
        """Returns whether a run or a message, such as a trigger, has long waited for a worker.

        A schedule that has just moved does not count. It is still overdue, so the other deploy
        would move it back.
        """
        listed = await _listed(self.store, self.workflow)
        limit = now - _OVERDUE
        if listed is None or (listed.first or now) >= limit:
            return False
        starts_at = state.due + state.plan.offset(self.workflow.removeprefix(SCHEDULE))
        is_run_overdue = not state.paused and starts_at < limit
        return is_run_overdue or (listed.state == "due" and (listed.due or now) < limit)

    async def _update_again(self, other: Plan, now: datetime) -> None:
        """Declares this worker's plan again, after another worker has set it back to `other`.

        Two running workers may keep undoing each other's plan, so one of them stops shortly before
        a run. Otherwise, neither plan or both could be in force at their times, and the period
        would get no run, or two. Both workers rank the plans alike, and so agree on which stops.
        """
        gives_way = self._was_set_back and _rank(self.plan) < _rank(other)
        if gives_way and (_is_due_soon(self.plan, now) or _is_due_soon(other, now)):
            return
        self._was_set_back = True
        log.warning("%s was set back by another worker, and is updated again", self.workflow)
        await self._declare()

    async def _declare(self) -> None:
        # another worker has just deleted the schedule; `mend` recreates it
        with suppress(NotAsked):
            await apply_plan(self.store, self.target, self.plan, self.input, options=self.options)
        await self._remember()

    async def _remember(self) -> None:
        """Remembers the state from which to recreate the schedule, unless cancelled or invalid."""
        state = await latest_state(self.store, self.workflow)
        if state is None:
            return
        is_broken = problem_with(state.plan, state.due) is not None
        is_over = is_broken or await _is_cancelled(self.store, self.workflow)
        self._last_seen = None if is_over else state

    async def _create_again(self) -> None:
        log.warning(
            "%s was deleted or lost, and is created again, because this worker declares it. To "
            "stop its runs, pause it",
            self.workflow,
        )
        former = self._last_seen
        if former is not None:
            await restore_schedule(self.store, self.workflow, former, priority_of(self.target))
        if former is None or not self._is_declared(former.plan):
            await self._declare()

    def _is_declared(self, plan: Plan) -> bool:
        """Returns whether a plan has the same source as this one: a job, or Django's settings."""
        own = self.plan
        return (plan.is_of_job, plan.is_of_settings) == (own.is_of_job, own.is_of_settings)

    async def _is_misplaced(self, state: State) -> bool:
        """Returns whether the schedule is in another queue than this worker's, and may move here.

        The job or the project has then moved to this queue, and the other may have no workers.
        """
        if not self.may_move or not self._is_declared(state.plan):
            return False
        listed = await _listed(self.store, self.workflow)
        return listed is not None and bool(listed.other_queue)

    async def _move(self) -> None:
        now = await self.store.scheduler.now()
        text = checked_input(self.target, self.workflow.removeprefix(SCHEDULE), self.input, now)
        plan = replace(self.plan, input=pack_input(text, self.options))
        await move_schedule(self.store, self.workflow, plan, priority_of(self.target))


@dataclass(slots=True)
class Unwanted:
    """A schedule that the worker deletes: its job has no `cron=`, or it is switched off.

    A job keeps a schedule that `schedule` or the settings have made.
    """

    store: Durable[Never]
    target: Target
    cause: str
    is_job: bool = False
    _was_there: bool | None = field(default=None, init=False)

    @property
    def workflow(self) -> str:
        """The schedule's id."""
        return id_of(self.target)

    async def apply(self) -> None:
        """Deletes the schedule, when the worker starts."""
        state = await latest_state(self.store, self.workflow)
        self._was_there = await self._is_meant(state)
        if not self._was_there:
            if state is not None and (ahead := priority_of(self.target)) is not None:
                await follow_job(self.store, self.workflow, state, ahead)
        elif not await self._delete_unless_stopped(state):
            log.warning(
                "%s is paused or cancelled, and is not deleted although %s. Delete it when no "
                "worker declares it any more",
                self.workflow,
                self.cause,
            )

    async def mend(self) -> None:
        """Deletes the schedule again, unless it was absent at startup: a later deploy made it."""
        if self._was_there is False:
            return
        state = await latest_state(self.store, self.workflow)
        is_there = await self._is_meant(state)
        self._was_there = self._was_there or is_there
        if is_there:
            await self._delete_unless_stopped(state)

    async def _is_meant(self, state: State | None) -> bool:
        if self.is_job:
            return state is not None and state.plan.is_of_job
        return await exists(self.store, self.workflow)

    async def _delete_unless_stopped(self, state: State | None) -> bool:
        """Deletes the schedule, unless it is paused or cancelled. Returns false in that case.

        A worker of the previous deploy would create a deleted schedule again, and run it.
        """
        is_paused = state is not None and state.paused
        if is_paused or await _is_cancelled(self.store, self.workflow):
            return False
        if await delete(self.store, self.workflow):
            log.warning("%s is deleted, because %s", self.workflow, self.cause)
        return True


type Declaration = Wanted | Unwanted


def _rank(plan: Plan) -> tuple[str, timedelta, str]:
    return plan.cron and normalize(plan.cron), plan.every or timedelta(0), plan.zone


def _is_due_soon(plan: Plan, now: datetime) -> bool:
    """Returns whether a plan's next run is due within `_TRUCE`.

    A plan with frequent runs does not count, because it would never leave time for an update.
    """
    first, second = islice(times(plan, now), 2)
    return first - now <= _TRUCE and second - first >= 3 * _TRUCE


async def _listed(store: Durable[Never], workflow: str) -> Listed | None:
    return await status(store, workflow) if offers(store, Catalog) else None


async def _is_cancelled(store: Durable[Never], workflow: str) -> bool:
    """Returns whether a schedule is cancelled, which is the only way in which it finishes."""
    listed = await _listed(store, workflow)
    return listed is not None and listed.state == "finished"
