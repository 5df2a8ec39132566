"""Runs one application under a worker, in virtual time, with some faults."""

import asyncio
import contextvars
import inspect
import logging
import re
from collections.abc import Sequence
from contextlib import suppress
from datetime import timedelta
from functools import cache

from conformance.scenarios.applications.application import DAY, Application, Setting, Signal, Story
from conformance.scenarios.applications.deployed import ADDED, deployable
from conformance.scenarios.applications.world import (
    LEASE,
    NOTICE,
    Fault,
    Kind,
    Phase,
    World,
    current,
)
from conformance.scenarios.programs.virtual_time import VirtualClock
from durable_conformance.memory import Memory, MemoryDurable
from durable_core import Failed, NotAsked, Retry
from durable_flow.runtime import Worker, WorkflowCache, cancel, result, revive, send, signal, start

_RETRY = Retry(first=timedelta(seconds=10), attempts=4)
_CACHE = WorkflowCache(min_records=0, max_idle=1000 * DAY)
_LOOK = 0.7  # seconds between two looks at whether all workflows wait
_HELD = " is held at "  # in a worker's warning
_REFUSAL = re.compile("CancellationRefused|HistoryLeft")  # of an unpatched step
_MOST_LOOKS = 2_000


class Trial(logging.Handler):
    """One run. As a handler it collects the worker's warnings."""

    def __init__(
        self, application: Application, setting: Setting, faults: Sequence[Fault], has_cache: bool
    ) -> None:
        super().__init__(logging.WARNING)
        self._application = application
        self._setting = setting
        self._faults = faults
        self._cache = _CACHE if has_cache else None
        self._id = f"{application.name}/1"
        functions = (application.function, *application.children)
        self._functions = {function.__name__: deployable(function) for function in functions}
        self._arrivals: dict[str, timedelta] = {}
        self._setbacks = 0
        self._revivals = 0
        self._to_give_up = setting.given_up
        self._warnings: list[str] = []
        self._workers: list[tuple[MemoryDurable, asyncio.Task]] = []
        self._noticed_by: timedelta | None = None  # a cancellation, at the latest
        self._stranded: list[timedelta] = []  # when a worker died in a pass of the workflow
        self.world = World(setting, faults, self._elapsed, self._strike)
        self.story: Story | None = None

    def emit(self, record: logging.LogRecord) -> None:
        self._warnings.append(record.getMessage())

    def _elapsed(self) -> timedelta:
        return self._clock.now() - self._began

    async def run(self) -> None:
        self._clock = VirtualClock()
        self._began = self._clock.now()
        self._memory = Memory(self._clock)
        self._client = MemoryDurable(memory=self._memory, lease=LEASE)
        current.set(self.world)
        self._context = contextvars.copy_context()
        await start(self._client, self._id, deadline=self._setting.deadline)
        self._start_worker()
        try:
            await self._play()
        finally:
            tasks = [task for _, task in self._workers]
            tasks[-1].cancel()
            await asyncio.wait(tasks)
        if not tasks[-1].cancelled():
            tasks[-1].result()
        if (ended := await result(self._client, self._id)) is not None:
            deadline = self._setting.deadline
            is_overdue = deadline is not None and self._elapsed() >= deadline
            is_cancelled = self._noticed_by is not None or is_overdue
            self.story = Story(
                effects=self.world.effects,
                result=ended,
                is_cancelled=is_cancelled,
                warnings=self._warnings,
                attempts=self.world.begun,
                arrivals=self._arrivals,
                setbacks=self._setbacks,
            )

    async def _play(self) -> None:
        """Skips the time in which all workflows wait, until nothing is left to happen."""
        for _ in range(_MOST_LOOKS):
            await asyncio.sleep(_LOOK)
            await self._pass_backoffs()
            await self._send_next_if_due()
            if self._is_busy() or self.world.backoffs:
                continue
            if self.world.added_before is not None and await self._patch():
                continue
            ended = await result(self._client, self._id)
            if isinstance(ended, Failed) and await self._operate(ended):
                continue
            if ended is None:
                await self.world.pass_moment(Phase.WAITING, next(reversed(self.world.effects), ""))
                if self._is_busy():
                    continue
            else:
                self.world.unsent.clear()
            if not await self._skip_to_next_event():
                return

    async def _pass_backoffs(self) -> None:
        backoffs = self.world.backoffs
        while backoffs and backoffs[0][0] <= self._elapsed():
            _, effect = backoffs.pop(0)
            await self.world.pass_moment(Phase.BACKOFF, effect)

    async def _patch(self) -> bool:
        """Patches and retries the workflows that the added step has stopped, and says if any has.

        RUN-HISTORY, RUN-ADDED-REFUSED
        """
        listed = await self._client.workflows(limit=1000)
        unpatched = (one for one in listed if one.workflow not in self.world.patched_out)
        stopped = [one for one in unpatched if _REFUSAL.search(one.reason or "")]
        for one in stopped:
            self.world.patched_out.add(one.workflow)
            if one.state == "failed":
                await revive(self._client, one.workflow, force=one.workflow != self._id)
            else:
                await self._client.scheduler.make_due(one.workflow)
        return bool(stopped)

    async def _operate(self, failure: Failed) -> bool:
        """Does what an operator would about a failure, and returns whether that is anything."""
        if self._is_brief(failure):
            self._revivals += 1
            await revive(self._client, self._id, force=True)  # a harmless step may have followed
        elif failure.cancelled:
            return False
        elif self._setting.is_mended and self.world.down:
            self._clock.advance(2 * DAY)
            self.world.down.clear()
            await revive(self._client, self._id)
        elif self._to_give_up and self._noticed_by is not None:
            give_up, self._to_give_up = self._to_give_up, ""
            await cancel(self._client, self._id, give_up=give_up)
        else:
            return False
        return True

    def _is_brief(self, failure: Failed) -> bool:
        outages = sum(fault.kind is Kind.OUTAGE for fault in self._faults)
        is_outage = "a brief outage" in failure.reason
        return self._application.is_revived and is_outage and self._revivals < outages

    def _wakeups(self) -> list:
        return [one for queue in self._memory._queues.values() for one in queue.wakeups.values()]

    def _is_busy(self) -> bool:
        now = self._clock.now()
        living = (wakeup for wakeup in self._wakeups() if wakeup.reason is None)
        return any(wakeup.receipt is not None or wakeup.due <= now for wakeup in living)

    async def _skip_to_next_event(self) -> bool:
        dues = [wakeup.due - self._began for wakeup in self._wakeups() if wakeup.reason is None]
        times = [*dues, *(one.at for one in self.world.unsent)]
        if not times:
            return False
        if min(times) > self._elapsed():
            self._clock.advance(min(times) - self._elapsed())
        await self._send_next_if_due()
        return True

    # Signals

    async def _send_next_if_due(self) -> None:
        unsent = self.world.unsent
        if unsent and unsent[0].at <= self._elapsed():
            with suppress(NotAsked):
                await self._send(unsent.pop(0))

    async def _send_early(self, name: str | None) -> None:
        """One that is refused, as by a child that does not exist yet, keeps its time."""
        unsent = self.world.unsent
        with suppress(NotAsked):
            while any(one.name == name for one in unsent):
                await self._send(first := unsent[0])
                unsent.remove(first)

    async def _send(self, one: Signal) -> None:
        to = one.to or self._id
        if one.key is None:
            await send(self._client, to, one.value)
        else:
            await signal(self._client, to, one.key, one.value, once=one.once)
        self._arrivals[one.name] = self._elapsed()

    # Faults

    async def _strike(self, fault: Fault) -> None:
        if fault.kind is Kind.ARRIVAL:
            await self._send_early(fault.signal)
            return
        if fault.kind is Kind.CANCEL:
            with suppress(NotAsked):
                await cancel(self._client, self._id, "changed my mind")
                self._arrivals["cancel"] = self._elapsed()
                is_waiting = fault.moment.phase is Phase.WAITING
                self._noticed_by = self._elapsed() + (timedelta(0) if is_waiting else NOTICE)
            return
        self._setbacks += 1
        if fault.kind is Kind.OUTAGE:
            raise ConnectionError("a brief outage")
        if fault.kind is Kind.DEPLOY:
            self.world.added_before = fault.before
        self._kill_worker()
        self._start_worker()

    def _start_worker(self) -> None:
        store = MemoryDurable(memory=self._memory, lease=LEASE)
        worker = Worker(store, name=f"worker {len(self._workers)}", retry=_RETRY, cache=self._cache)
        running = worker.run(self._functions)
        task = self._context.copy().run(asyncio.create_task, running)
        self._workers.append((store, task))

    def _kill_worker(self) -> None:
        """Nothing that the worker does from now on reaches the store or a service."""
        self.world.kills += 1
        wakeups = (queue.wakeups.get(self._id) for queue in self._memory._queues.values())
        if any(one is not None and one.receipt is not None for one in wakeups):
            self._stranded.append(self._elapsed())
        store, task = self._workers[-1]
        for part in (store, store.checkpointer, store.scheduler):
            for name in _methods_of(type(part)):
                setattr(part, name, _refuse)
        task.cancel()
        task.add_done_callback(lambda ended: ended.cancelled() or ended.exception())

    # The verdict

    def check(self) -> None:
        """Asserts the rules of every application, and then that of this one."""
        story = self.story
        for hold in (warning for warning in self._warnings if _HELD in warning):
            is_for_deploy = self.world.added_before is not None and "HistoryLeft" in hold
            assert is_for_deploy, f"unchanged code is held: {hold}"
        assert story is not None, "the workflow does not end"
        if isinstance(story.result, Failed):
            is_expected = story.is_cancelled if story.result.cancelled else self._setting.may_fail
            assert is_expected, "the workflow has failed"
        self._check_repeats()
        self._check_late_steps(story)
        self._application.rule(story)

    def _check_repeats(self) -> None:
        unrecorded = [
            one.moment.effect for one in self._faults if one.moment.phase is Phase.UNRECORDED
        ]
        for effect, times in self.world.times.items():
            if effect == ADDED:  # each child and each iteration has its own
                continue
            assert times <= 1 + unrecorded.count(effect), f"{effect!r} is repeated"

    def _check_late_steps(self, story: Story) -> None:
        if self._noticed_by is None or story.warned_of("return_exceptions"):
            return
        allowed = (*self._application.cleanups, ADDED)  # which a deploy may add to a cleanup
        noticed_by = self._noticed_by
        if self._application.children:  # their parent tells them, once it has a worker again
            for at in self._stranded:
                if at < noticed_by:
                    noticed_by = max(noticed_by, at + LEASE + NOTICE)
        for at, effect in self.world.begun:
            is_allowed = at < noticed_by or effect.partition(" ")[0] in allowed
            assert is_allowed, f"{effect!r} begins after the cancellation"


@cache
def _methods_of(kind: type) -> list[str]:
    methods = inspect.getmembers(kind, inspect.iscoroutinefunction)
    return [name for name, _ in methods if not name.startswith("_")]


async def _refuse(*args: object, **options: object) -> None:
    raise ConnectionError("this process is dead")
