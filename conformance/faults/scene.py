"""What the faults act on, and the door through which customers reach the store meanwhile."""

import asyncio
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from dataclasses import dataclass, field
from typing import Final

from conformance.faults.fleet import Fleet
from conformance.faults.places import Place
from conformance.faults.worker import opened
from conformance.faults.writers import Writer
from durable_core import Durable
from durable_core.errors import DurableError

AWAY: Final = 300.0
"""Seconds for which the store may be away before a customer gives up, and the run with it."""


class Door:
    """The store as its customers use it: a call is repeated until it is answered.

    It can be shut, and then calls wait.
    """

    def __init__(self, place: Place, broken: str = "") -> None:
        self._place, self._broken, self._exits = place, broken, AsyncExitStack()
        self._opened = asyncio.Event()
        self._inside = 0
        self._losses_begun = 0
        self._is_safe = asyncio.Event()
        self._is_safe.set()

    async def open(self) -> None:
        """Open the store."""
        self.durable = await self._exits.enter_async_context(
            opened(self._place.url, self._place.replicas, self._broken)
        )
        self._opened.set()

    async def close(self) -> None:
        """Let those that are inside leave, and close the store."""
        self._opened.clear()
        while self._inside:  # noqa: ASYNC110 - each leaves within seconds
            await asyncio.sleep(0.01)
        await self._exits.aclose()

    @asynccontextmanager
    async def shut(self) -> AsyncGenerator[None]:
        """Close the store for as long as the block runs."""
        await self.close()
        try:
            yield
        finally:
            await self.open()

    @contextmanager
    def losing(self) -> Generator[None]:
        """Distrust the answers during a block, at whose end the server loses its latest writes."""
        self._losses_begun += 1
        self._is_safe.clear()
        try:
            yield
        finally:
            self._is_safe.set()

    async def call[T](self, what: Callable[[Durable[object]], Awaitable[T]]) -> T:
        """Ask until there is an answer that no loss takes back."""
        while True:
            answer, is_safe = await self.risk(what)
            if is_safe:
                return answer
            await self._is_safe.wait()

    async def risk[T](self, what: Callable[[Durable[object]], Awaitable[T]]) -> tuple[T, bool]:
        """Ask until there is an answer, and also say whether it is safe from a loss.

        Errors of the driver say that the store is away; those of the library are ours.
        """
        until = time.monotonic() + AWAY
        while True:
            async with asyncio.timeout(AWAY):  # it may have failed to open again
                await self._opened.wait()
            self._inside += 1
            was_safe, losses = self._is_safe.is_set(), self._losses_begun
            try:
                answer = await what(self.durable)
                return answer, was_safe and losses == self._losses_begun
            except DurableError:
                raise
            except Exception:
                if time.monotonic() > until:
                    raise
            finally:
                self._inside -= 1
            await asyncio.sleep(0.1)


@dataclass(frozen=True, slots=True)
class Scene:
    """Everything that can break. `writers` are the processes that the fault `fork` has made."""

    place: Place
    fleet: Fleet
    door: Door
    writers: list[Writer] = field(default_factory=list[Writer])
