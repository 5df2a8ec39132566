"""One workflow, `main/1`, whose steps call services that fail as often as a test says."""

import asyncio
from datetime import timedelta

from workbench import Workbench

from durable_core import Failed, Retry, cancel, revive, send, signal, start

HOUR = timedelta(hours=1)
ID = "main/1"
ONCE = Retry(attempts=1)
CANCELLED = Failed("stop", cancelled=True)


class Services(Workbench):
    """The worker makes three attempts.

    Attributes:
        down: How often each action has yet to fail.
        tried: The actions that have begun. `done` has those that have succeeded.
        during: What else happens while an action runs.
    """

    def __init__(self):
        super().__init__()
        self.functions = {}
        self.down = {}
        self.tried = []
        self.done = []
        self.during = {}

    async def do(self, action: str) -> str:
        self.tried.append(action)
        if (event := self.during.pop(action, None)) is not None:
            await event()
        if self.down.get(action):
            self.down[action] -= 1
            raise ConnectionError(action)
        self.done.append(action)
        return action

    def step(self, run, action, **options):
        return run.step(action, self.do, action, **options)

    async def using(self, run):
        try:
            await self.step(run, "use")
        finally:
            await self.step(run, "release")

    async def start(self, function, **down):
        """Starts the workflow, and runs what is due."""
        self.functions["main"] = function
        self.down |= down
        await start(self.store, ID)
        return await self.work()

    async def work(self, hours=0):
        """Runs what is due now and after each of so many hours, and returns the workflow's end."""
        for hour in range(hours + 1):
            await self.settle(
                self.functions, HOUR if hour else timedelta(0), retry=Retry(attempts=3)
            )
        return await self.result(ID)

    async def cancel(self):
        await cancel(self.store, ID, "stop")

    async def cancel_noticeably(self):
        """Cancels from inside a step, which then takes so long that the pass looks for news."""
        await self.cancel()
        self.clock.advance(timedelta(seconds=5))
        await asyncio.sleep(0)

    async def signal(self, name, value=True, **options):
        self.clock.advance(timedelta(seconds=1))
        return await signal(self.store, ID, name, value, **options)

    async def wake(self):
        await send(self.store, ID, "wake up")

    async def retry(self):
        return await revive(self.store, ID)

    async def keys(self, workflow=ID):
        return list(await self.store.checkpointer.load(workflow))


def has_failed(ended, text=""):
    """Returns whether a workflow has failed permanently, with a text in its reason."""
    return isinstance(ended, Failed) and not ended.cancelled and text in ended.reason
