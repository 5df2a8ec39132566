"""The counter as an entity, in both forms."""

from collections.abc import AsyncGenerator
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass
from itertools import count

import durable_core
from conformance.benchmarks.entities.counter import Counter, Progress
from durable_core import Store
from durable_flow import CurrentRequest, current_request, entity, workflow
from durable_flow.runtime import Run, Worker

_progress = Progress()


@dataclass
class Sum:
    total: int = 0


@workflow
async def follow(run: Run) -> None:
    _progress.follow_ups += 1


def add(request: CurrentRequest, follow_up: bool, state: Sum) -> int:
    if follow_up:
        request.then(follow)
    state.total += 1
    _progress.messages += 1
    return state.total


@entity(steps=False)
def plain(request: CurrentRequest, follow_up: bool, state: Sum) -> int:
    return add(request, follow_up, state)


@entity
async def replayed(run: Run, follow_up: bool, state: Sum) -> int:
    return add(current_request(run), follow_up, state)


class EntityCounter:
    def __init__(self, store: Store, *, steps: bool) -> None:
        self.progress = _progress
        self._store = store
        self._entity = replayed if steps else plain
        self._ids = count()

    async def send(self, key: str, *, follow_up: bool = False) -> None:
        await self._entity.send(self._store, key, follow_up, once=next(self._ids))

    async def ask(self, key: str) -> int:
        return await self._entity.ask(self._store, key, False, once=next(self._ids))

    async def total(self, key: str) -> int:
        state = await self._entity.state(self._store, key)
        return state.total

    def working(self) -> AbstractAsyncContextManager[object]:
        return Worker(self._store).running([self._entity, follow])


@asynccontextmanager
async def open_counter(url: str, *, steps: bool) -> AsyncGenerator[Counter]:
    async with durable_core.open(url) as store:
        yield EntityCounter(store, steps=steps)
