"""Runs one application under a worker, in virtual time, with some faults."""

import asyncio
import contextvars
import inspect
import logging
from collections.abc import Sequence
from contextlib import suppress
from datetime import timedelta
from functools import cache

from conformance.scenarios.applications.application import DAY, Application, Setting, Story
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
from durable_core import (
    Failed,
    NotAsked,
    Retry,
    Worker,
    WorkflowCache,
    cancel,
    result,
    revive,
    send,
    signal,
    start,
)

_RETRY = Retry(first=timedelta(seconds=10), attempts=4)
_CACHE = WorkflowCache(min_records=0, max_idle=1000 * DAY)
_LOOK = 0.7  # seconds between two looks at whether all workflows wait
_MOST_LOOKS = 2_000
_CAN_GIVE_UP = "give_up" in inspect.signature(cancel).parameters  # not in a release before 0.5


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
        self._signals = list(setting.signals)
        self._revivals = 0
        self._to_give_up = setting.given_up
        self._warnings: list[str] = []
        self._workers: list[tuple[MemoryDurable, asyncio.Task]] = []
        self._noticed_by: timedelta | None = None  # a cancellation, at the latest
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
            self.story = Story(self.world.effects, ended, is_cancelled, self._warnings)

    async def _play(self) -> None:
        """Skips the time in which all workflows wait, until nothing is left to happen."""
        for _ in range(_MOST_LOOKS):
            await asyncio.sleep(_LOOK)
            if self._is_busy():
                continue
            ended = await result(self._client, self._id)
            if isinstance(ended, Failed) and await self._operate(ended):
                continue
            if ended is None:
                await self.world.pass_moment(Phase.WAITING, next(reversed(self.world.effects), ""))
                if self._is_busy():
                    continue
            else:
                self._signals.clear()
            if not await self._skip_to_next_event():
                return

    async def _operate(self, failure: Failed) -> bool:
        """Does what an operator would about a failure, and returns whether that is anything."""
        if self._is_brief(failure):
            self._revivals += 1
            await revive(self._client, self._id)
        elif failure.cancelled:
            return False
        elif self._setting.is_mended and self.world.down:
            self._clock.advance(2 * DAY)
            self.world.down.clear()
            await revive(self._client, self._id)
        elif self._to_give_up and self._noticed_by is not None:
            options = {"give_up": self._to_give_up} if _CAN_GIVE_UP else {}
            self._to_give_up = ""
            await cancel(self._client, self._id, **options)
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
        times = [*dues, *(at for at, _, _ in self._signals)]
        if not times:
            return False
        if min(times) > self._elapsed():
            self._clock.advance(min(times) - self._elapsed())
        if self._signals and self._signals[0][0] <= self._elapsed():
            _, key, value = self._signals.pop(0)
            with suppress(NotAsked):
                if key is None:
                    await send(self._client, self._id, value)
                else:
                    await signal(self._client, self._id, key, value)
        return True

    # Faults

    async def _strike(self, fault: Fault) -> None:
        if fault.kind is Kind.OUTAGE:
            raise ConnectionError("a brief outage")
        if fault.kind is Kind.CANCEL:
            with suppress(NotAsked):
                await cancel(self._client, self._id, "changed my mind")
                is_waiting = fault.moment.phase is Phase.WAITING
                self._noticed_by = self._elapsed() + (timedelta(0) if is_waiting else NOTICE)
            return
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
        for at, effect in self.world.begun:
            is_allowed = at < self._noticed_by or effect.partition(" ")[0] in allowed
            assert is_allowed, f"{effect!r} begins after the cancellation"


@cache
def _methods_of(kind: type) -> list[str]:
    methods = inspect.getmembers(kind, inspect.iscoroutinefunction)
    return [name for name, _ in methods if not name.startswith("_")]


async def _refuse(*args: object, **options: object) -> None:
    raise ConnectionError("this process is dead")
