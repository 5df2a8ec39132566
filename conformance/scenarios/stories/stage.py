"""`Stage`: the store and the workers of one run, and the checks that a story makes."""

import asyncio
import inspect
from abc import ABC, abstractmethod
from collections.abc import AsyncGenerator, Generator
from contextlib import asynccontextmanager, contextmanager
from datetime import timedelta

from conformance.scenarios.stories.calls import CLIENT
from conformance.scenarios.stories.story import DEF_WORKFLOWS, WORKFLOWS, Setup, Story
from conformance.scenarios.stories.world import beat, world
from durable_core import Failed, Finished, Store, set_limits
from durable_flow.runtime import Worker, WorkflowCache, result, status, workflows

CANCELLED, FAILED = "cancelled", "failed"
DEFAULT_QUEUE, SECOND_QUEUE = "default", "second"


class Wrong(AssertionError):
    """A story has not ended as it must."""


class Repeated(Wrong):
    """A step has run more often than anything can excuse."""


def summary(ended: Finished | Failed) -> object:
    """Returns the workflow's result, `CANCELLED` or `FAILED`."""
    if isinstance(ended, Finished):
        return ended.value
    return CANCELLED if ended.cancelled else FAILED


class Stage(ABC):
    """Has two workers for each queue.

    Attributes:
        store: The client's store, whose calls are disturbed like those of the workers.
        observer: The store for checks, which is never disturbed.
        patience: The seconds after which a wait is in vain.
        has_crashed: Whether a worker has died, so that a step may have run twice.
    """

    store: Store
    observer: Store

    def __init__(self, setup: Setup, patience: float) -> None:
        self.setup = setup
        self.patience = patience
        self.has_crashed = False
        self._is_arranging = False
        self._workers: dict[str, asyncio.Task] = {}
        self._functions = WORKFLOWS | (DEF_WORKFLOWS if setup is Setup.DEF else {})

    @abstractmethod
    async def connect(self, caller: str | None, queue: str, codec=None) -> Store:
        """Opens the store for a client or a worker, or with `None` for the observer."""

    @abstractmethod
    def is_prompt(self, duration: timedelta) -> bool:
        """Returns whether work that took this long cannot have waited for a timer."""

    async def perform(self, story: Story) -> None:
        """Plays a story, which must leave no workflow open. Raises: `Wrong`."""
        async with self.running():
            await story.play(self)
            await self.all_end()

    @asynccontextmanager
    async def running(self) -> AsyncGenerator[None]:
        """Connects, and has the workers run during a block."""
        world.reset(SECOND_QUEUE if self.setup is Setup.QUEUES else None)
        self.observer = await self.connect(None, DEFAULT_QUEUE)
        self.store = await self.connect(CLIENT, DEFAULT_QUEUE)
        try:
            with self.arranging():
                await self.deploy()
            yield
        finally:
            with self.arranging():
                await self._stop_workers()

    @contextmanager
    def arranging(self) -> Generator[None]:
        """Leaves a block undisturbed, because it only brings about where the story begins."""
        was_arranging, self._is_arranging = self._is_arranging, True
        try:
            yield
        finally:
            self._is_arranging = was_arranging

    # Workers

    async def deploy(self, *changed, **options) -> None:
        """Cuts off the running steps, and starts new workers that have these workflows too.

        The options are those of `start_workers`.
        """
        with self.arranging():
            await self._stop_workers()
        self._functions = self._functions | {one.__name__: one for one in changed}
        await self.start_workers(DEFAULT_QUEUE, **options)
        if world.child_queue:
            await self.start_workers(world.child_queue, **options)
        await beat()

    async def start_workers(self, queue: str, *, codec=None, limits=None, **options) -> None:
        """`codec` and `limits` are for the workers' stores, and the other options for `Worker`."""
        cache = WorkflowCache(min_records=1) if self.setup is Setup.CACHED else None
        for letter in "AB":
            name = f"{queue} worker {letter}"
            store = await self.connect(name, queue, codec)
            if limits is not None:
                set_limits(store, limits)
            worker = Worker(store, name=name, cache=cache, grace=timedelta(seconds=0.1), **options)
            self._workers[name] = asyncio.create_task(worker.run(self._functions))

    async def _stop_workers(self) -> None:
        tasks = list(self._workers.values())
        self._workers.clear()
        for task in tasks:
            task.cancel()
        for outcome in await asyncio.gather(*tasks, return_exceptions=True):
            if isinstance(outcome, Exception):
                raise outcome

    # Checks

    async def until(self, condition, complaint: str) -> None:
        """Waits for a plain or an async function to return something true."""
        clock = asyncio.get_running_loop().time
        began = clock()
        while True:
            answer = condition()
            if await answer if inspect.isawaitable(answer) else answer:
                return
            waited = clock() - began
            if waited > self.patience:
                listed = await workflows(self.observer, limit=6)
                states = ", ".join(f"{one.workflow} is {one.state}" for one in listed)
                self.require(False, f"{complaint}: {states}")
            await asyncio.sleep(max(0.05, waited / 3))

    async def ends(self, workflow: str, *allowed: object) -> None:
        """Waits until a workflow has one of these ends: a result, `FAILED` or `CANCELLED`."""

        async def has_ended() -> bool:
            ended = await result(self.observer, workflow)
            return ended is not None and summary(ended) in allowed

        await self.until(has_ended, f"{workflow} does not end as {' or '.join(map(str, allowed))}")

    async def ends_promptly(self, workflow: str, end: object) -> None:
        """Is `ends` for a workflow that has to be woken, although it would soon look by itself."""
        began = await self.observer.scheduler.now()
        await self.ends(workflow, end)
        took = (await status(self.observer, workflow)).moved - began
        self.require(self.is_prompt(took), f"{workflow} ends only after {took}")

    async def becomes(self, workflow: str, *states: str) -> None:
        async def has_state() -> bool:
            listed = await status(self.observer, workflow)
            return listed is not None and listed.state in states

        await self.until(has_state, f"{workflow} is never {' or '.join(states)}")

    async def suspends(self, workflow: str) -> None:
        await self.becomes(workflow, "waiting", "sleeping")

    async def all_end(self) -> None:
        async def have_ended() -> bool:
            listed = await workflows(self.observer)
            # the replies of `ask` are kept in a workflow that sleeps until they expire
            own = [one for one in listed if not one.workflow.startswith("durable:repl")]
            return all(one.state in ("finished", "failed") for one in own)

        await self.until(have_ended, "a workflow stays open")

    async def happens(self, action: str, times: int = 1) -> None:
        complaint = f"{action!r} does not happen {times} times"
        await self.until(lambda: world.done.count(action) >= times, complaint)

    def happened(self, action: str, times: int) -> None:
        """Checks the count of an ordinary step, which a crash may repeat once."""
        allowed = (times, times + 1) if self.has_crashed and times else (times,)
        self.require(world.done.count(action) in allowed, f"{action!r} must happen {times} times")

    def happened_at_most(self, action: str, times: int) -> None:
        """Checks the count of a step that not even a crash may repeat."""
        if world.done.count(action) > times:
            raise Repeated(f"{action!r} happens over {times} times (done: {world.done})")

    def require(self, rule: object, complaint: str) -> None:
        if not rule:
            raise Wrong(f"{complaint} (last done: {world.done[-8:]})")
