"""The workflows of the fixtures. A release starts them, and this code finishes them.

The fixtures hold their histories: add workflows, and leave the calls of the existing ones as they
are.
"""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import Awaitable, Callable
from datetime import timedelta
from typing import cast

import durable_core
from conformance.compatibility.layouts import IS_FIRST_RELEASE
from durable_core import GiveUp, OutcomeUnknown, StepFailed
from durable_flow.runtime import Run

SOON = timedelta(seconds=20)  # after the fixture is written, and before it is read
CENTURY = timedelta(days=36_500)
UNSORTED = ("m", "z", "a", "10", "9", "é", "B", "k:1", "y", "c", "x", "d")


def _as_stored(value: object) -> object:
    return value


class Workflows:
    """The workflow functions, for the release that writes a fixture (`old`) or its reader.

    Each step returns who ran it. A wait that is short for the release takes a century afterwards,
    so a workflow whose wait starts again never ends.
    """

    def __init__(self, *, old: bool) -> None:
        self.old = old
        self.ran: list[str] = []
        self._short = SOON if old else CENTURY
        self._doomed = 0

    def bodies(self) -> dict[str, Callable[[Run], Awaitable[object]]]:
        """Returns them by name."""
        functions = (
            *(
                self.finished,
                self.failed,
                self.retrying,
                self.sleeping,
                self.overdue,
                self.waiting,
                self.expired,
            ),
            *(self.killed, self.unknown, self.inbox, self.caught, self.parallel, self.plain),
            *(self.parent, self.each, self.attempts, self.cancelled),
        )
        return {function.__name__: function for function in functions}

    async def _step(
        self,
        run: Run,
        key: str,
        trouble: Callable[[], Awaitable[None]] | None = None,
        **options: object,
    ) -> object:
        async def effect() -> str:
            if self.old and trouble:
                await trouble()
            return await self._effect(f"{run.workflow} {key}")

        step = cast("Callable[..., Awaitable[object]]", run.step)
        parser = [str] if IS_FIRST_RELEASE else []
        return await step(key, effect, *parser, **options)

    async def _effect(self, name: str) -> str:
        self.ran.append(name)
        return "old" if self.old else "new"

    async def _refuse(self) -> None:
        raise ConnectionError("the bank is closed")

    async def _die(self) -> None:
        """Kills the process when both `killed` and `unknown` are inside their steps."""
        self._doomed += 1
        if self._doomed == 2:
            os.kill(os.getpid(), signal.SIGKILL)
        await asyncio.Event().wait()

    async def finished(self, run: Run) -> object:
        for key in UNSORTED:
            await self._step(run, key)
        return await run.input(_as_stored)

    async def failed(self, run: Run) -> object:
        first = await self._step(run, "first")
        if self.old:
            raise GiveUp("the card is blocked")
        return [first, await self._step(run, "last")]

    async def retrying(self, run: Run) -> object:
        return [await self._step(run, "first"), await self._step(run, "last", self._refuse)]

    async def sleeping(self, run: Run) -> object:
        first = await self._step(run, "first")
        await run.sleep("nap", CENTURY)
        return [first, await self._step(run, "last")]

    async def overdue(self, run: Run) -> object:
        first = await self._step(run, "first")
        await run.sleep("nap", self._short)
        return [first, await self._step(run, "last")]

    async def waiting(self, run: Run) -> object:
        first = await self._step(run, "first")
        began = await run.now("began")
        await run.sleep("nap", timedelta(microseconds=1) if self.old else CENTURY)
        approval = await run.awaiting("approval", str, timeout=CENTURY, default="nobody")
        return [first, began.isoformat(), approval, await self._step(run, "last")]

    async def expired(self, run: Run) -> object:
        approval = await run.awaiting("approval", str, timeout=self._short, default="nobody")
        return [approval, await self._step(run, "last")]

    async def killed(self, run: Run) -> object:
        return [await self._step(run, "first"), await self._step(run, "last", self._die)]

    async def unknown(self, run: Run) -> object:
        try:
            return await self._step(run, "charge", self._die, at_most_once=True)
        except OutcomeUnknown:
            return "unknown"

    async def inbox(self, run: Run) -> object:
        first = await run.receive("first", str, after=None)
        none = await run.pending("none", str, after=first[-1].key)
        await run.awaiting("go", str)
        rest = await run.receive("rest", str, after=first[-1].key)
        return [[entry.value for entry in entries] for entries in (first, none, rest)]

    async def caught(self, run: Run) -> object:
        try:
            outcome = await self._step(run, "charge", self._refuse, failures=(ConnectionError,))
        except StepFailed as failure:
            outcome = failure.kind
        await run.awaiting("go", str)
        return outcome

    async def parallel(self, run: Run) -> object:
        async def branch(name: str) -> object:
            first = await self._step(run, f"{name} first")
            await run.awaiting(name, str)
            return [first, await self._step(run, f"{name} last")]

        return list(await asyncio.gather(branch("left"), branch("right")))

    async def plain(self, run: Run) -> object:
        first = await self._step(run, "first")
        await run.awaiting("go", str)
        return [first, await self._step(run, "last")]

    # From format 2 on

    async def parent(self, run: Run) -> object:
        return [
            await run.child(name, f"plain/{name}-child", returns=list[str])
            for name in ("ended", "open")
        ]

    async def each(self, run: Run) -> object:
        results = await run.each(
            "items", self._effect, [f"{run.workflow} {item}" for item in "abc"]
        )
        await run.awaiting("go", str)
        return results

    async def attempts(self, run: Run) -> object:
        retry = (
            durable_core.Retry(first=2 * SOON, most=2 * SOON)
            if self.old
            else durable_core.Retry(CENTURY, CENTURY)
        )
        return await self._step(run, "charge", self._refuse, retry=retry)

    async def cancelled(self, run: Run) -> object:
        try:
            return await run.awaiting("approval", str)
        except durable_core.Cancelled:
            undone = await self._step(run, "undo")
        await run.awaiting("go", str)
        return undone
