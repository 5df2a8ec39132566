"""Runs the workflows of a trial on real workers, and moves the clock from timer to timer.

One pass runs at a time, so that a trial takes the same course whenever it is repeated.
"""

import asyncio
import contextvars
from asyncio.tasks import sleep
from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import Never, cast

from durable_conformance.memory import Memory, MemoryCheckpointer, MemoryEffect
from durable_core import keys
from durable_core.contract import Listed, Pass, Turn, Wait
from durable_core.errors import Misconfigured
from durable_flow.entities._testing import (
    asked_line,
    failed_request_of,
    is_idle_line,
    is_line,
)
from durable_flow.runtime import Worker
from durable_flow.runtime._interface.workers import is_postponed
from durable_flow.testing._io.hook import enter_worker
from durable_flow.testing._simulation.absences import Absences
from durable_flow.testing._simulation.faults import Fault
from durable_flow.testing._simulation.schedules import Schedules
from durable_flow.testing._simulation.transactions import JoinableStore
from durable_flow.testing._simulation.trial import Refused, Stalled, Trial
from durable_flow.testing._skipping import (
    MOST_TIMERS,
    Functions,
    for_worker,
    list_queued,
    list_timers,
    queues_with_work,
)

_TICK = 1.0  # real seconds; a pause in a debugger counts as one
_PATIENCE = 30  # after this many ticks without a step beginning or ending, the trial hangs
_MOST_EVENTS = 100_000  # more timeline events at one instant of the clock are an endless loop
# How many timers of schedules and entities may fire while nothing else is due. They might still
# signal the awaited workflow.
_MOST_SCHEDULED = 200
_CLIENT_TURNS = 30  # event loop iterations, in which a task of the scenario gets to its next wait

current_link: contextvars.ContextVar[Link | None] = contextvars.ContextVar("link", default=None)
running_step: contextvars.ContextVar[str] = contextvars.ContextVar("running_step", default="")


class Link:
    """The workers' connection to the trial's memory. Once it is cut, their writes are lost."""

    def __init__(self, trial: Trial) -> None:
        self.trial = trial
        self.is_cut = False
        self._memory = trial.memory

    def __getattr__(self, name: str) -> object:
        return getattr(self._memory, name)

    def cut(self) -> None:
        """Simulates a kill of the workers: their claims stay until the leases expire."""
        self.is_cut = True
        self._memory = Memory(self.trial.clock)


class Workers:
    """Implements `Simulation.run`.

    Attributes:
        end: When the current call of `run` ends, if it has a duration.
    """

    def __init__(self, trial: Trial, functions: Functions) -> None:
        self.functions = functions
        self.is_running = False
        self.end: datetime | None = None
        self._trial = trial
        self._absences = Absences(trial)
        self._schedules = Schedules(trial)
        self._at_work: dict[asyncio.Task[None], Link] = {}
        self._context = contextvars.Context()

    async def run(self, workflow: str | None, duration: timedelta | None) -> None:
        """Runs until a workflow has ended or a duration has passed, whichever comes first."""
        if self.is_running:
            refusal = "sim.run() is running already: await each call of it, and of ask(), in turn"
            raise self._trial.fail(Refused(refusal))
        self.is_running = True
        self.end = None if duration is None else self._trial.clock.now() + duration
        self._context = contextvars.copy_context()
        try:
            await self._schedules.deploy(self.functions)
            await self._absences.begin_run(workflow, self.end)
            has_arrived = await self._skip_timers(workflow)
            await self._absences.remember()
        finally:
            self.is_running = False
        for one in await self._trial.store.workflows(state="failed"):
            self._trial.failed.setdefault(one.workflow, one.reason or "")
        for one in filter(is_postponed, await list_queued(self._trial.store)):
            raise self._trial.fail(
                Refused(f"add the workflow or job of {one.workflow} to the list of simulate()")
            )
        if not has_arrived:
            why = _why_open(workflow, await self._trial.list_all())
            raise TimeoutError(f"sim.run() cannot reach the end: {why}")

    async def _skip_timers(self, workflow: str | None) -> bool:
        """Runs due work and jumps from timer to timer. Returns whether it reached the end."""
        store, clock = self._trial.store, self._trial.clock
        at_start = await list_queued(store)
        scheduled_runs = 0
        for _ in range(MOST_TIMERS):
            await self._come_to_rest()
            if workflow is not None and await store.result(workflow) is not None:
                return True
            if self.end is not None and clock.now() >= self.end:
                return True
            timers = [*await list_timers(store, at_start), self.end]
            stops = [one for one in timers if one is not None and one > clock.now()]
            scheduled_runs += self.end is None and _only_recurring_is_left(await list_queued(store))
            if not stops or scheduled_runs > _MOST_SCHEDULED:
                return False
            clock.advance(min(stops) - clock.now())
        why = _why_open(workflow, await self._trial.list_all())
        if busy := [
            one for one in await list_queued(store) if one.workflow.startswith(keys.SCHEDULE)
        ]:
            why += f". Or pause {busy[0].workflow}, if the scenario does not need its runs"
        raise Stalled(f"sim.run() has not reached the end after {MOST_TIMERS:,} timers: {why}")

    async def _come_to_rest(self) -> None:
        trial = self._trial
        events_before = len(trial.timeline)
        while True:
            for _ in range(_CLIENT_TURNS):
                await sleep(0)
            if trial.error is not None:
                raise trial.error
            if trial.is_over:  # The scenario has ended, and left this call running in a task.
                raise asyncio.CancelledError
            if await queues_with_work(trial.store):
                async with self._absences.timers_first():
                    await self._supervise(self.begin_due_work(), events_before)
                continue
            await self._absences.note_rest()
            if not await self._cancel_during_a_wait():
                return

    def begin_due_work(self) -> asyncio.Task[None]:
        """Starts a simulated worker process for all that is due, possibly during a step."""
        link = Link(self._trial)
        work = asyncio.create_task(self._work(link), context=self._context.copy())
        self._at_work[work] = link
        work.add_done_callback(self._at_work.pop)
        return work

    async def _work(self, link: Link) -> None:
        current_link.set(link)
        if self._trial.io is not None:
            enter_worker(self._trial.io)
        while not link.is_cut and (queues := await queues_with_work(self._trial.store)):
            store = _WorkersStore(link, queues[0])
            worker = Worker(store, limit=1, grace=timedelta(0), name="simulated")
            try:
                await worker.settle(for_worker(self.functions))
            except (Misconfigured, TypeError, ValueError) as error:
                # These errors come from the list of functions. A workflow's own errors never get
                # here.
                raise self._trial.fail(
                    Refused(f"the list of simulate() is wrong: {error}")
                ) from error

    async def _supervise(self, work: asyncio.Task[None], events_before: int) -> None:
        trial = self._trial
        idle_ticks = 0
        try:
            while idle_ticks < _PATIENCE and len(trial.timeline) - events_before < _MOST_EVENTS:
                events = len(trial.timeline)
                await asyncio.wait([work], timeout=_TICK)
                if work.done():
                    return work.result()
                idle_ticks = idle_ticks + 1 if events == len(trial.timeline) else 0
            listed = await list_queued(trial.store)
            busy = ", ".join(one.workflow for one in listed if one.state in ("running", "due"))
            raise trial.fail(
                Stalled(
                    f"{busy} hangs or loops, and the clock stands still until it waits: let each "
                    "fake return at once, and write run.sleep for asyncio.sleep"
                )
            )
        finally:
            for task, link in self._at_work.items():
                link.cut()
                task.cancel()
            if self._at_work:
                await asyncio.wait(self._at_work, timeout=_TICK)

    async def _cancel_during_a_wait(self) -> bool:
        """Notes the new waits and sleeps, and returns whether a fault has struck one."""
        trial = self._trial
        if trial.paused and Fault.CANCEL in trial.pending.values():
            await self._absences.remember()
        while trial.paused:
            one = await trial.store.locate(trial.paused.pop(0))
            if one is None or one.state in ("finished", "failed"):
                continue
            if is_line(trial.store, one.workflow):
                continue
            for wait in one.waiting:
                if await _cancel_during(trial, one.workflow, wait):
                    await self._absences.note_arrivals()
                    return True
        return False


async def _cancel_during(trial: Trial, workflow: str, wait: Wait) -> bool:
    """Notes a wait as a place if it is new, and returns whether a fault has struck it."""
    identity = trial.identify(workflow, wait.key)
    # Skip waits that get a cancel elsewhere: a parent's at its child's steps, and a step's backoff
    # at its attempts.
    is_covered = wait.kind == "child" or identity in trial.attempts
    if is_covered or wait.key == keys.CANCEL or identity in trial.seen_waits:
        return False
    trial.seen_waits.add(identity)
    trial.note(f"{workflow} {wait.key!r} waits")
    if not trial.reach(workflow, wait.key, f"the wait {wait.key.rstrip('0123456789 ')}"):
        return False
    await trial.cancel_family_of(workflow)
    return True


def _only_recurring_is_left(listed: Sequence[Listed]) -> bool:
    timed = (one for one in listed if one.due is not None)
    return all(one.workflow.startswith(keys.SCHEDULE) or is_idle_line(one) for one in timed)


def _why_open(workflow: str | None, listed: Sequence[Listed]) -> str:
    if workflow is None:
        return "pass a shorter duration as until="
    for one in listed:
        is_its_line = f"{workflow}/".startswith(f"{one.workflow}/")
        if one.workflow == workflow and is_idle_line(one):
            return (
                f"{workflow} is an entity, which lasts until it calls end_entity(). Pass a "
                "duration as until=, or the id of a request, such as account.id(key, once)"
            )
        if is_its_line and (failed := failed_request_of(one, listed)):
            return f"{failed.workflow} holds up its key, because it has failed: {failed.reason}"
    if all(one.workflow != workflow for one in listed):
        return f"{workflow!r} was not started. Pass an id such as order.id(key), or a timedelta"
    own_first = sorted(listed, key=lambda one: one.workflow != workflow)
    waits = [f"{one.workflow} waits for {wait.key!r}" for one in own_first for wait in one.waiting]
    failures = [
        f"{failed.workflow} holds up its key, because it has failed: {failed.reason}"
        for one in listed
        if (failed := failed_request_of(one, listed))
    ]
    causes = [*failures[:1], *waits[:3]]
    return (
        f"{', and '.join(causes) or f'{workflow} does not run'}. Pass a duration as until=, "
        "send what it waits for, and run again"
    )


def refuse_wait_in_step(trial: Trial) -> None:
    """Refuses a wait that could never end, because the clock stands still during a step."""
    if step := running_step.get():
        raise trial.fail(
            Refused(
                f"{step} waits for another workflow, which simulate() cannot run meanwhile: wait "
                "in the workflow function, with run.child, run.ask or result_of, or fake the step"
            )
        )


class _WorkersStore(JoinableStore):
    def __init__(self, link: Link, queue: str) -> None:
        super().__init__(link.trial, cast("Memory", link), queue)  # `Link` delegates to a `Memory`.
        self._checkpointer = _WorkersCheckpointer(self.memory, home=self._home)

    async def pause(
        self,
        turn: Turn,
        due: datetime | None,
        /,
        *,
        waiting: Sequence[Wait] = (),
        reason: str | None = None,
        trace: str = "",
    ) -> None:
        await super().pause(turn, due, waiting=waiting, reason=reason, trace=trace)
        if not turn.holder.workflow.startswith(keys.OWN_WORKFLOWS):
            self._trial.paused.append(turn.holder.workflow)
        # Cancel during a `run.ask` here, because the entity replies before the workers become idle.
        for wait in waiting:
            if asked_line(self, turn.holder.workflow, wait) is not None:
                await _cancel_during(self._trial, turn.holder.workflow, wait)

    async def watch(self, workflow: str, wait: timedelta, /) -> None:
        refuse_wait_in_step(self._trial)
        await super().watch(workflow, wait)


class _WorkersCheckpointer(MemoryCheckpointer):
    async def transact(self, holder: Pass, key: str, effect: MemoryEffect, /) -> Never:
        link = cast("Link", self.memory)  # `_WorkersStore` passes a `Link` as the memory
        raise link.trial.fail(
            Refused(
                f"{holder.workflow} calls run.transact({key!r}), for which simulate() has no "
                "database: use crash_everywhere(..., store=URL), or a transactional step of an ORM"
            )
        )
