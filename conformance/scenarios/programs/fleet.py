"""The workers of a trial, which may be restarted and may crash."""

import asyncio
import inspect
from collections.abc import Callable
from dataclasses import dataclass
from datetime import timedelta
from itertools import count

from conformance.scenarios.programs.interpreter import async_functions, plain_functions
from conformance.scenarios.programs.play import QUICKLY
from conformance.scenarios.programs.world import World
from durable_core.contract import Durable, Turn
from durable_flow.runtime import Worker, WorkflowCache

_CACHE = WorkflowCache(min_records=0, max_idle=timedelta(days=30_000))


@dataclass(frozen=True)
class Way:
    """How to run a program.

    Attributes:
        crashes: How many workers die, each at a random call of its store, which is also slow.
        is_lean: A turn comes without records, as that of a long history does.
        is_plain: The workflow is a `def`.
        is_forked: Once the workflow has finished, it is forked before a random step.
        forces: A workflow that a deploy holds is forced, and not rolled back.
        is_replayed: Each state that the trial sees has to pass `replay`.
    """

    name: str
    workers: int = 1
    has_cache: bool = True
    crashes: int = 0
    is_lean: bool = False
    is_plain: bool = False
    is_forked: bool = False
    forces: bool = False
    is_replayed: bool = False


class Fleet:
    """`connect` returns the store of a new worker: one of its own, if the worker is to crash."""

    def __init__(self, world: World, way: Way, connect: Callable[[], Durable]) -> None:
        self._world = world
        self._way = way
        self._connect = connect
        self._numbers = count()
        self._tasks: dict[Worker, asyncio.Task[None]] = {}
        self.dead: set[str] = set()

    def start(self) -> None:
        for _ in range(self._way.workers):
            self._start_one()

    def _start_one(self) -> None:
        number, store = next(self._numbers), self._connect()
        cache = _CACHE if self._way.has_cache else None
        worker = Worker(store, name=f"worker {number}", cache=cache, retry=QUICKLY, crashes=100)
        if self._way.is_lean:
            _drop_records(store)
        if number < self._way.crashes:
            self._doom(worker, store)
        functions = plain_functions if self._way.is_plain else async_functions
        self._tasks[worker] = asyncio.create_task(worker.run(functions(self._world)))

    def replace_dead(self) -> None:
        for _ in range(self._way.workers - len(self._living())):
            self._start_one()

    def _living(self) -> list[Worker]:
        return [worker for worker in self._tasks if worker.name not in self.dead]

    async def stop(self) -> None:
        """Stops all workers in the middle of their passes, and raises what one has raised."""
        tasks = list(self._tasks.values())
        for task in tasks:
            task.cancel()
        if tasks:
            await asyncio.wait(tasks)
        self._tasks.clear()
        for task in tasks:
            if not task.cancelled():
                task.result()

    def _doom(self, worker: Worker, store: Durable) -> None:
        """Makes the worker die just before or just after one of its calls takes effect."""
        chance = self._world.chance
        moments_left = chance.randrange(4, 80)

        async def pass_moment() -> None:
            nonlocal moments_left
            if delay := chance.choice([0, 0, 0.001, 0.003]):
                await asyncio.sleep(delay)
            moments_left -= 1
            if moments_left == 0:
                self.dead.add(worker.name)
                self._tasks[worker].cancel()
            if moments_left <= 0:
                raise ConnectionError("this process is dead")

        def guarded(method):
            async def call(*args, **options):
                await pass_moment()
                value = await method(*args, **options)
                await pass_moment()
                return value

            return call

        for part in (store, store.checkpointer, store.scheduler):
            for name, _ in inspect.getmembers(type(part), inspect.iscoroutinefunction):
                if not name.startswith("_"):
                    setattr(part, name, guarded(getattr(part, name)))


def _drop_records(store: Durable) -> None:
    begin = store.begin

    async def lean(*args, **options):
        return [Turn(turn.holder, turn.delivery, None) for turn in await begin(*args, **options)]

    store.begin = lean
