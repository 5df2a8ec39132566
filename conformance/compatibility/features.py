"""Run with the code of a release: leaves in a store what workflows can have since version 0.2.

    python -m conformance.compatibility.features COMMAND LAYOUT URL

work      runs them, until it is killed inside two steps
report    prints what the release reads from the store

The fixtures hold their histories: add workflows, and leave the calls of the existing ones as they
are.
"""

from __future__ import annotations

import asyncio
import json
import sys
from collections.abc import Awaitable, Callable
from contextlib import suppress
from datetime import timedelta
from functools import partial
from typing import cast

import durable_flow.runtime
from conformance.compatibility.layouts import LAYOUTS, Layout
from conformance.compatibility.workflows import CENTURY, SOON, Workflows
from conformance.compatibility.write import observe
from conformance.compatibility.writing import die, until_waiting
from durable_core import Catalog, Durable
from durable_core.contract import Queues
from durable_flow.limit import Limit
from durable_flow.runtime import Again, Run, Worker, ask, start

BANK = Limit("bank", at_once=1)
WAITERS = ["limited/c", "limited/a", "limited/b"]  # in the order in which they asked
TAGS: dict[str, str | int] = {"customer": "naïve ☃", "invoice": 42}
_INSTANT = timedelta(microseconds=1)


class Features(Workflows):
    """The workflow functions. Most wait for `go`, which only the reader of a fixture answers."""

    def __init__(self, *, old: bool) -> None:
        super().__init__(old=old)
        self.has_patch = not old
        self.is_stalled = asyncio.Event()

    def bodies(self) -> dict[str, Callable[[Run], Awaitable[object]]]:
        """Returns them by name."""
        functions = (
            *(self.race, self.timer, self.ranking, self.signals, self.account, self.copy),
            *(self.patch, self.tagged, self.simple, self.cancelled, self.holder, self.limited),
        )
        return {function.__name__: function for function in functions}

    async def _stall(self) -> None:
        self.is_stalled.set()
        await asyncio.Event().wait()

    async def _first(self, run: Run, **calls: Awaitable[object]) -> object:
        """Runs a race. If the order were lost, the call that is named first would win."""
        tasks = {name: asyncio.ensure_future(call) for name, call in calls.items()}
        done, pending = await asyncio.wait(tasks.values(), return_when=asyncio.FIRST_COMPLETED)
        for task in pending:
            task.cancel()
        winner = next(name for name, task in tasks.items() if task in done)
        tasks[winner].result()
        taken = await self._step(run, f"after {winner}")
        await run.awaiting("go", str)
        return [winner, taken]

    async def race(self, run: Run) -> object:
        return await self._first(run, a=run.awaiting("a", str), b=run.awaiting("b", str))

    async def timer(self, run: Run) -> object:
        return await self._first(
            run, paid=run.awaiting("paid", str), expired=run.sleep("expired", _INSTANT)
        )

    async def ranking(self, run: Run) -> object:
        ranks: list[str] = []

        async def branch(name: str, after: str | None) -> None:
            async def wait_for_turn() -> None:
                while after is not None and after not in ranks:  # noqa: ASYNC110
                    await asyncio.sleep(0.01)

            await self._step(run, name, wait_for_turn)
            ranks.append(name)

        await asyncio.gather(branch("a", "c"), branch("b", "a"), branch("c", None))
        await run.awaiting("go", str)
        return ranks

    async def signals(self, run: Run) -> object:
        paid = await run.input(list[str])
        if not paid:
            await run.awaiting("go", str)
        paid = [*paid, await run.awaiting("paid", str)]
        messages = await run.pending("messages", object, after=None)
        return Again(paid) if len(paid) < 2 else [paid, len(messages)]

    async def account(self, run: Run) -> object:
        # without `Again`, after which a reply is kept only for a day
        balance = await run.input(int)
        last = None
        while True:
            for request in await run.receive(f"after {last}", int, after=last):
                balance += request.value
                await run.reply(request, balance)
                last = request.key

    async def copy(self, run: Run) -> object:
        async def pages() -> int:
            if self.old:
                for page in 1, 2, 3:
                    await durable_flow.runtime.checkpoint(page)
                await self._stall()
            return durable_flow.runtime.last_checkpoint(int, 0)

        return await run.step("pages", pages)

    async def patch(self, run: Run) -> object:
        is_patched = self.has_patch and await run.patched("check")
        taken = await self._step(run, "with check" if is_patched else "without check")
        await run.awaiting("go", str)
        return [is_patched, taken]

    async def tagged(self, run: Run) -> object:
        await run.tag("paid", {"stage": "paid", "draft": None})
        await run.awaiting("go", str)
        await run.tag("shipped", {"stage": "shipped"})
        return None

    async def simple(self, run: Run) -> object:
        return await self._step(run, "only")

    async def holder(self, run: Run) -> object:
        return await self._step(run, "only", self._stall, limit=BANK)

    async def limited(self, run: Run) -> object:
        return await self._step(run, "only", limit=BANK)


async def _leave_waiting(durable: Durable, features: Features) -> None:
    """Brings those workflows into their states that are not running at the kill."""
    settle = partial(Worker(durable, name="old worker").settle, features.bodies())
    for workflow in "race/1", "timer/1", "ranking/1", "patch/passed", "patch/declined":
        await start(durable, workflow)
    for workflow in "signals/unread", "signals/read":
        await start(durable, workflow, [])
        await durable_flow.runtime.signal(durable, workflow, "paid", "first", once="event 1")
    await start(durable, "tagged/1", tags={**TAGS, "draft": "yes"})
    await start(durable, "cancelled/distant", deadline=CENTURY)
    await settle()

    features.has_patch = True
    await start(durable, "patch/taken")
    await durable.scheduler.make_due("patch/declined")
    await durable.scheduler.make_due("timer/1")
    await durable.arrive("race/1", "b", "yes")
    await durable.arrive("signals/read", "go", "yes")
    await settle()

    await durable.arrive("race/1", "a", "too late")
    await durable.arrive("timer/1", "paid", "too late")
    await settle()

    await cast("Queues", durable).pause_queue("paused")
    await start(durable, "simple/behind", queue="paused")
    await start(durable, "simple/ahead", queue="paused", ahead=timedelta(hours=1))


async def work(layout: Layout, url: str) -> None:
    """Brings the workflows into their states, and kills this process."""
    features = Features(old=True)
    async with layout.open(url, lease=SOON) as durable:
        await _leave_waiting(durable, features)
        async with Worker(durable, name="old worker").running(features.bodies()):
            await ask(durable, "account/1", 10, once="request 1", start=0)
            for workflow in "copy/1", "holder/1":
                features.is_stalled.clear()
                await start(durable, workflow)
                await features.is_stalled.wait()
            await start(durable, "cancelled/overdue", deadline=SOON)
            for workflow in WAITERS:
                await start(durable, workflow)
                await until_waiting(durable, workflow)
            for workflow in "account/1", "cancelled/overdue":
                await until_waiting(durable, workflow)
            die()


async def report(layout: Layout, url: str) -> None:
    """Adds a request and delayed starts that no worker has seen, and prints the store's state."""
    async with layout.open(url) as durable:
        with suppress(TimeoutError):
            await ask(durable, "account/1", 5, once="request 2", timeout=timedelta(seconds=1))
        await start(durable, "simple/overdue", delay=SOON)
        await start(durable, "simple/distant", delay=CENTURY)

        listed = await cast("Catalog", durable).workflows()
        seen = {one.workflow: await observe(durable, one.workflow) for one in listed}
        print(json.dumps({"workflows": seen}))


if __name__ == "__main__":
    _, part, name, address = sys.argv
    asyncio.run({"work": work, "report": report}[part](LAYOUTS[name], address))
