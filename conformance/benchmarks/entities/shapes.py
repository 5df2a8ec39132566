"""The loads. Each returns the cost of one message, from its sending to its end."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass

from conformance.benchmarks.entities.backends import Backend
from conformance.benchmarks.entities.counter import Counter, wait_until
from conformance.benchmarks.entities.meter import Cost, measuring

_SENDERS = 10
_PAUSE = 0.05  # seconds between two calls of `ask`, in which the key goes back to rest


@dataclass
class Shapes:
    counter: Counter
    backend: Backend

    async def measure_all(self, messages: int) -> dict[str, Cost]:
        keys = [f"key{number}" for number in range(messages // 2)]
        await self.live(keys)  # warms up, and gives each key a state
        await self.idle_ask("warm", 3)
        return {
            f"one key, behind {messages:,}": await self.backlog(["hot"] * messages),
            "one key, with `then`": await self.backlog(["then"] * len(keys), follow_up=True),
            f"{len(keys):,} keys, as a backlog": await self.backlog(keys),
            f"{len(keys):,} keys, as they come": await self.live(keys),
            "an idle `ask`": await self.idle_ask("idle", messages // 10),
            # This comes last, because it leaves messages behind.
            f"one key, behind {20 * messages:,}": await self.long_backlog(20 * messages, messages),
        }

    async def backlog(self, keys: Sequence[str], *, follow_up: bool = False) -> Cost:
        """Sends a message for each item of `keys`, and then starts the worker."""
        progress = self.counter.progress
        messages = progress.messages + len(keys)
        follow_ups = progress.follow_ups + (len(keys) if follow_up else 0)
        expected = await self.counter.total(keys[-1]) + keys.count(keys[-1])
        with measuring(self.backend) as cost:
            await self._send(keys, follow_up=follow_up)
            async with self.counter.working():
                await wait_until(lambda: progress.messages >= messages)
                await wait_until(lambda: progress.follow_ups >= follow_ups)
                await self._await_total(keys[-1], expected)
        return cost / len(keys)

    async def long_backlog(self, size: int, to_handle: int) -> Cost:
        """Sends `size` messages to one key, and stops the worker after about `to_handle`."""
        progress = self.counter.progress
        messages = progress.messages + to_handle
        with measuring(self.backend) as sending:
            await self._send(["long"] * size)
        with measuring(self.backend) as handling:
            async with self.counter.working():
                await wait_until(lambda: progress.messages >= messages)
        return sending / size + handling / await self.counter.total("long")

    async def live(self, keys: Sequence[str]) -> Cost:
        """Sends a message to each key while the worker runs."""
        progress = self.counter.progress
        messages = progress.messages + len(keys)
        expected = await self.counter.total(keys[-1]) + 1
        with measuring(self.backend) as cost:
            async with self.counter.working():
                await self._send(keys)
                await wait_until(lambda: progress.messages >= messages)
                await self._await_total(keys[-1], expected)
        return cost / len(keys)

    async def idle_ask(self, key: str, asks: int) -> Cost:
        async with self.counter.working():
            await self.counter.ask(key)
            with measuring(self.backend) as cost:
                for expected in range(2, asks + 2):
                    reply = await self.counter.ask(key)
                    if reply != expected:
                        raise RuntimeError(f"{key} replied {reply} instead of {expected}")
                    await asyncio.sleep(_PAUSE)
        return cost / asks

    async def _send(self, keys: Sequence[str], *, follow_up: bool = False) -> None:
        remaining = iter(keys)

        async def send_remaining() -> None:
            for key in remaining:
                await self.counter.send(key, follow_up=follow_up)

        await asyncio.gather(*(send_remaining() for _ in range(_SENDERS)))

    async def _await_total(self, key: str, expected: int) -> None:
        """Waits for the last commit, because `Progress` counts a message before it."""
        while (total := await self.counter.total(key)) < expected:  # noqa: ASYNC110 - no signal
            await asyncio.sleep(0.02)
        if total != expected:
            raise RuntimeError(f"{key} has counted {total} messages instead of {expected}")
