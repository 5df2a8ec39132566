"""A workflow whose step has no option, and fails until the test ends the outage."""

from datetime import timedelta

from workbench import Workbench

from durable_core import Retry
from durable_flow.runtime import start

W = "w/1"
SECOND = timedelta(seconds=1)
POLICY = Retry(first=16 * SECOND, most=16 * SECOND, attempts=5)


class Outage(Workbench):
    """`calls` has the time of each call of the step."""

    def __init__(self, policy=POLICY, **options):
        super().__init__(**options)
        self.policy = policy
        self.bodies = {"w": lambda run: run.step("save", self.save)}
        self.calls = []
        self.is_over = False

    async def save(self) -> None:
        self.calls.append(self.clock.monotonic())
        if not self.is_over:
            raise ConnectionError("down")

    async def work(self, after=SECOND):
        await self.settle(self.bodies, after, retry=self.policy)

    async def begin(self):
        await start(self.store, W)
        await self.work()
        return self

    async def repeat(self, action, times):
        """Acts once a second, unless the workflow has ended."""
        for _ in range(times):
            if await self.result(W) is None:
                await action()
                await self.work()

    async def end(self):
        """Ends the outage, and returns the workflow's result after the longest backoff."""
        self.is_over = True
        await self.work(after=self.policy.most)
        return await self.result(W)

    async def notes(self, workflow=W):
        records = await self.store.checkpointer.load(workflow)
        notes = [key for key in records if key.startswith("life:backoff:")]
        return [key for key in notes if not key.startswith("life:backoff:tried:")]
