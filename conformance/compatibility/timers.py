"""Run with the code of a release: leaves workflows in which a timer of asyncio has fired.

    python -m conformance.compatibility.timers COMMAND LAYOUT URL

work      runs them until they wait, and is killed
report    prints what the release reads from the store

Version 0.2 recorded which call a timer had cancelled or begun, and later versions record the timer.
The fixtures hold these histories: leave the functions as they are, also their names.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

from conformance.compatibility.layouts import Layout
from conformance.compatibility.workflows import CENTURY, Workflows
from conformance.compatibility.writing import die, run_command
from durable_flow.runtime import Run, Worker, start

STARTED = ["timeout/1", "inner/1", "outer/1", "wait_for/1", "wait/1", "in_time/1"]
_NEVER = CENTURY.total_seconds()


class Timers(Workflows):
    """The workflow functions. Each waits for `go`, which only the reader of a fixture answers.

    For the reader no timer expires and no step is slow. So only the history makes it take the
    branch that the release took.
    """

    def __init__(self, *, old: bool) -> None:
        super().__init__(old=old)
        self._seconds = 1 if old else _NEVER

    def bodies(self) -> dict[str, Callable[[Run], Awaitable[object]]]:
        """Returns them by name."""
        functions = self.timeout, self.inner, self.outer, self.wait_for, self.wait, self.in_time
        return {function.__name__: function for function in functions}

    async def _stall(self) -> None:
        await asyncio.Event().wait()

    async def _take(self, run: Run, branch: str) -> object:
        taken = await self._step(run, branch)
        await run.awaiting("go", str)
        return [branch, taken, await self._step(run, "last")]

    async def timeout(self, run: Run) -> object:
        try:
            async with asyncio.timeout(self._seconds):
                await self._step(run, "slow", self._stall)
        except TimeoutError:
            return await self._take(run, "late")
        return await self._take(run, "in time")

    async def _nest(self, run: Run, *, outer: float, inner: float) -> object:
        branch = "in time"
        try:
            async with asyncio.timeout(outer):
                try:
                    async with asyncio.timeout(inner):
                        await self._step(run, "slow", self._stall)
                except TimeoutError:
                    branch = "inner"
        except TimeoutError:
            branch = "outer"
        return await self._take(run, branch)

    async def inner(self, run: Run) -> object:
        return await self._nest(run, outer=_NEVER, inner=self._seconds)

    async def outer(self, run: Run) -> object:
        return await self._nest(run, outer=self._seconds, inner=_NEVER)

    async def wait_for(self, run: Run) -> object:
        try:
            await asyncio.wait_for(self._step(run, "slow", self._stall), self._seconds)
        except TimeoutError:
            return await self._take(run, "late")
        return await self._take(run, "in time")

    async def wait(self, run: Run) -> object:
        slow = asyncio.ensure_future(self._step(run, "slow", self._stall))
        done, _ = await asyncio.wait([slow], timeout=self._seconds)
        slow.cancel()
        return await self._take(run, "in time" if done else "late")

    async def in_time(self, run: Run) -> object:
        async with asyncio.timeout(_NEVER):
            await self._step(run, "quick")
        return await self._take(run, "in time")


async def work(layout: Layout, url: str) -> None:
    """Runs the workflows until they wait."""
    async with layout.open(url) as durable:
        for workflow in STARTED:
            await start(durable, workflow)
        await Worker(durable, name="old worker").settle(Timers(old=True).bodies())
        die()


if __name__ == "__main__":
    run_command(work, STARTED)
