"""The worker processes: each is replaced when it ends, and can be killed, stopped or drained."""

import asyncio
import os
import signal
import sys
from asyncio.subprocess import PIPE
from collections import Counter
from collections.abc import AsyncGenerator, Callable, Mapping
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from random import Random
from typing import Final

MOST_UNASKED: Final = 5
"""So many workers may end by themselves before the run is given up."""

LONGEST: Final = 60.0
"""Seconds that a fault waits for a worker to aim at."""


class Member:
    """One worker process, and what it has said."""

    def __init__(
        self, process: asyncio.subprocess.Process, release: int, *, can_fork: bool = True
    ) -> None:
        self.process, self.release, self.can_fork = process, release, can_fork
        self.said = Counter[str]()
        self.asked_to_end = False

    @property
    def in_hand(self) -> int:
        """How many passes it has begun and not ended."""
        return self.said["PassBegan"] - self.said["PassEnded"]

    def send(self, number: signal.Signals) -> None:
        """Send a signal, unless it is gone.

        `Process.send_signal` may take the exit code away from asyncio.
        """
        if self.process.returncode is None:
            with suppress(ProcessLookupError):
                os.kill(self.process.pid, number)

    def order(self, line: bytes) -> None:
        """Write to its standard input, unless it is gone."""
        assert self.process.stdin is not None
        if not self.process.stdin.is_closing():
            self.process.stdin.write(line)

    def end(self) -> None:
        """Ask it to finish what it is doing, once: a second signal would not let it."""
        if not self.asked_to_end:
            self.asked_to_end = True
            self.send(signal.SIGTERM)


class Fleet:
    """So many workers.

    `said` counts the words of all, `unasked` names those that ended by themselves. `said` also
    counts whether the next pass of a cached workflow has "Stayed" with its worker, or "Moved".

    `order` gives a worker's order for a release of the code, and `env` more variables for those
    that start from now on. `older` is the environment of one more worker, which has a released
    version of the library. Each of its passes also counts as an "OlderPass".
    """

    def __init__(
        self,
        size: int,
        order: Callable[[int], str],
        log: Path,
        older: Mapping[str, str] | None = None,
    ) -> None:
        self.members = list[Member]()
        self.said = Counter[str]()
        self.unasked = list[str]()
        self.release = 0
        self.env: Mapping[str, str] = {}
        self._order, self._log = order, log
        self._libraries: list[Mapping[str, str] | None] = [None] * size
        if older is not None:
            self._libraries.append(older)
        self._keepers = dict[str, Member]()
        self._changed = asyncio.Condition()
        self._power = asyncio.Event()
        self._power.set()

    async def keep(self) -> None:
        """Keep them running, until cancelled."""
        async with asyncio.TaskGroup() as group:
            for older in self._libraries:
                group.create_task(self._keep_one(older))

    async def _keep_one(self, older: Mapping[str, str] | None) -> None:
        while True:
            await self._power.wait()
            # A release may lose writes in a fork, and libfaketime's lock may be held across one.
            can_fork = older is None and not self.env
            env = {**(older or os.environ), **self.env}
            process = await self.started("conformance.faults.worker", env=env)
            member = Member(process, self.release, can_fork=can_fork)
            self.members.append(member)
            try:
                await self._tell()
                await self._listen(member, is_older=older is not None)
            finally:
                member.send(signal.SIGKILL)
                await member.process.wait()
                self.members.remove(member)
                await self._tell()

    async def started(
        self, module: str, *arguments: str, env: Mapping[str, str] | None = None
    ) -> asyncio.subprocess.Process:
        """Start a module with the workers' order and log."""
        command = [sys.executable, "-m", module, self._order(self.release), *arguments]
        # they start often, and should not compile each time
        env = {**(env or os.environ), "PYTHONDONTWRITEBYTECODE": ""}
        with self._log.open("ab") as log:
            return await asyncio.create_subprocess_exec(
                *command, stdin=PIPE, stdout=PIPE, stderr=log, env=env
            )

    async def _listen(self, member: Member, *, is_older: bool) -> None:
        assert member.process.stdout is not None
        async for line in member.process.stdout:
            word, _, workflow = line.decode().strip().partition(" ")
            member.said[word] += 1
            self.said[word] += 1
            self.said["OlderPass"] += is_older and word == "PassBegan"
            self._follow_hint(member, word, workflow)
            await self._tell()
        code = await member.process.wait()
        # one that has only just started knows no signals yet
        asked = {0} if member.said else {0, -signal.SIGTERM}
        if code != -signal.SIGKILL and not (member.asked_to_end and code in asked):
            self.unasked.append(f"a worker ended by itself, with {code}: see {self._log}")
            if len(self.unasked) > MOST_UNASKED:
                raise RuntimeError(self.unasked[-1])

    def _follow_hint(self, member: Member, word: str, workflow: str) -> None:
        if word == "Preferred":
            self._keepers[workflow] = member
        elif word == "PassBegan" and workflow in self._keepers:
            keeper = self._keepers.pop(workflow)
            self.said["Stayed" if keeper is member else "Moved"] += 1

    async def _tell(self) -> None:
        async with self._changed:
            self._changed.notify_all()

    async def until(self, seen: Callable[[], bool]) -> None:
        """Wait until something is so that changes when a worker speaks, begins or ends.

        Raises: `TimeoutError`.
        """
        async with asyncio.timeout(LONGEST), self._changed:
            await self._changed.wait_for(seen)

    async def busy(
        self, chance: Random, is_fit: Callable[[Member], bool] = lambda _: True
    ) -> Member:
        """Wait for a worker that has work in hand, and give it."""

        def candidates() -> list[Member]:
            return [member for member in self.members if member.in_hand and is_fit(member)]

        await self.until(lambda: bool(candidates()))
        return chance.choice(candidates())

    @asynccontextmanager
    async def drained(self) -> AsyncGenerator[None]:
        """Have all workers close their stores and exit. New ones start when the block ends."""
        async with self._not_replaced():
            for member in self.members:
                member.end()
            await self.until(lambda: not self.members)
            yield

    @asynccontextmanager
    async def killed(self, beside: Callable[[], None]) -> AsyncGenerator[None]:
        """Stop all workers at whatever they are, do something, and kill them.

        New ones start when the block ends.
        """
        async with self._not_replaced():
            self._send(signal.SIGSTOP)
            beside()
            self._send(signal.SIGKILL)
            await self.until(lambda: not self.members)
            yield

    @asynccontextmanager
    async def _not_replaced(self) -> AsyncGenerator[None]:
        # one that is just being started could not be stopped
        await self.until(lambda: len(self.members) == len(self._libraries))
        self._power.clear()
        try:
            yield
        finally:
            self._power.set()

    def _send(self, number: signal.Signals) -> None:
        for member in self.members:
            member.send(number)
