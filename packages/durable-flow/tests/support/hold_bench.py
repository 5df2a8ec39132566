"""A store in memory with a manual clock and one worker, for the tests of holds."""

import asyncio
from datetime import timedelta

import pytest
from workbench import Workbench

from durable_flow.limit import Limit
from durable_flow.runtime import Run, signal, start

SECOND = timedelta(seconds=1)
MINUTE = timedelta(minutes=1)
HOUR = timedelta(hours=1)
LOCK = Limit("stock", at_once=1)


class Shop(Workbench):
    """Runs workflows, and notes their steps. `other` holds `LOCK` until it gets "go"."""

    def __init__(self, store=None, *, is_split=False):
        super().__init__(is_split=is_split)
        self.store = store or self.store
        self.functions = {"other": self._other}
        self.options = {}
        self.done = []
        self.broken = set()  # the steps that raise

    async def _other(self, run: Run) -> None:
        async with run.hold("lock", LOCK):
            await self.step(run, "in")
            await run.awaiting("go", bool)

    async def do(self, workflow: str, key: str) -> None:
        if key in self.broken:
            raise OSError(key)
        self.done.append(f"{workflow} {key}")

    def step(self, run, key, **options):
        return run.step(key, self.do, run.workflow, key, **options)

    def add(self, function):
        self.functions[function.__name__] = function
        return function

    async def settle(self, after=None):
        async with asyncio.timeout(60):
            await super().settle(self.functions, after, **self.options)

    async def start(self, *workflows, value=None, **options):
        for workflow in workflows:
            await start(self.store, workflow, value, **options)
            await self.settle()

    async def go(self, workflow, key="go"):
        await signal(self.store, workflow, key, True)
        await self.settle()

    async def holders(self):
        return [holder for one in await self.store.limits() for holder, _ in one.holders]

    async def waiters(self):
        return [waiter for one in await self.store.limits() for waiter, _ in one.waiters]


@pytest.fixture
def shop():
    return Shop()
