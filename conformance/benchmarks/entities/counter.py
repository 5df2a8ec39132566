"""What each system implements: a counter for each key, with its client and its worker."""

import asyncio
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from typing import Protocol


@dataclass
class Progress:
    """What the worker has done. Reading it costs the server nothing."""

    messages: int = 0
    follow_ups: int = 0


class Counter(Protocol):
    progress: Progress

    async def send(self, key: str, *, follow_up: bool = False) -> None:
        """Stores a message that adds one. With `follow_up`, it also starts an empty task."""

    async def ask(self, key: str) -> int:
        """Adds one, and returns the sum."""
        ...

    async def total(self, key: str) -> int:
        """Returns the sum of the messages that have been handled."""
        ...

    def working(self) -> AbstractAsyncContextManager[object]:
        """Handles messages during the block. Outside it, they wait."""
        ...


async def wait_until(condition: Callable[[], bool]) -> None:
    while not condition():  # noqa: ASYNC110 - the workers of all systems are spared a signal
        await asyncio.sleep(0.02)
