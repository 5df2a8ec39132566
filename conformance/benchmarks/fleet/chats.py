"""Chats that are long enough for the workflow cache, and what one message to them costs."""

import asyncio
import itertools
import random
import statistics
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

import durable_core
from conformance.benchmarks.fleet.workers import Fleet, Replies, fleet_of, reply
from durable_core import Store
from durable_flow.runtime import Run, send, start, start_many

HISTORY = 60  # steps
WARM_UP = 2  # messages that do not count
STEP_CPU = 0.03  # seconds


async def write_text() -> str:
    return random.randbytes(1_000).hex()


def compute() -> str:
    until = time.thread_time() + STEP_CPU
    while time.thread_time() < until:
        sum(range(10_000))  # with the GIL
    return "computed"


async def compute_in_loop() -> str:
    return compute()


async def build_history(run: Run) -> None:
    for number in range(HISTORY):
        await run.step(f"earlier {number}", write_text)


async def converse(run: Run, answer: Callable[[int], Awaitable[object]]) -> None:
    """Answers each message, given its number."""
    after = None
    for number in itertools.count():
        (message,) = await run.receive(f"message {number}", str, after=after, limit=1)
        after = message.key
        await answer(number)
        await run.step(f"reply {number}", reply, f"{run.workflow}/{number}")


async def cheap_chat(run: Run) -> None:
    await build_history(run)
    await converse(run, lambda number: run.step(f"answer {number}", write_text))


async def chat_with_def_step(run: Run) -> None:
    await build_history(run)
    await converse(run, lambda number: run.step(f"answer {number}", compute))


async def chat_with_async_step(run: Run) -> None:
    await build_history(run)
    await converse(run, lambda number: run.step(f"answer {number}", compute_in_loop))


@dataclass(frozen=True)
class Users:
    """Each has a chat, and sends the next message about `pause` seconds after a reply.

    `earlier` messages only lengthen the chat. In a `burst`, one call starts all chats, so that one
    worker may take them all.
    """

    count: int
    messages: int
    pause: float
    earlier: int = 1
    burst: bool = False


class _Conversations:
    def __init__(self, store: Store, users: Users) -> None:
        self._store = store
        self._users = users
        self._ids = [f"chat/{number}" for number in range(users.count)]
        self._replies = Replies()

    async def begin(self) -> None:
        if self._users.burst:
            await start_many(self._store, dict.fromkeys(self._ids))
        for workflow in self._ids:
            if not self._users.burst:
                await start(self._store, workflow)
            for _ in range(self._users.earlier):
                await send(self._store, workflow, "hello")
            await self._replies.wait(f"{workflow}/{self._users.earlier - 1}")

    async def talk(self, numbers: range) -> list[float]:
        """Returns the milliseconds from each message to its reply."""
        each = await asyncio.gather(*(self._talk_to(workflow, numbers) for workflow in self._ids))
        await asyncio.sleep(0.05)  # until the last passes have ended
        return list(itertools.chain(*each))

    async def _talk_to(self, workflow: str, numbers: range) -> list[float]:
        pauses = random.Random(workflow)
        latencies: list[float] = []
        for number in numbers:
            await asyncio.sleep(self._users.pause * pauses.uniform(0.5, 1.5))
            sent = time.monotonic()
            await send(self._store, workflow, "hello")
            await self._replies.wait(f"{workflow}/{number}")
            latencies.append((time.monotonic() - sent) * 1000)
        return latencies


def measure(
    url: str, workers: int, chat: Callable[[Run], Awaitable[None]], users: Users
) -> dict[str, float]:
    """Returns the figures of one message. The CPU time is that of all workers."""
    with fleet_of(workers, url, {"chat": chat}) as fleet:
        return asyncio.run(_measure(url, fleet, users))


async def _measure(url: str, fleet: Fleet, users: Users) -> dict[str, float]:
    first = users.earlier + WARM_UP
    async with durable_core.open(url) as store, asyncio.timeout(300):
        conversations = _Conversations(store, users)
        await conversations.begin()
        await conversations.talk(range(users.earlier, first))
        before = fleet.cpu_seconds()
        latencies = await conversations.talk(range(first, first + users.messages))
        cpu = fleet.cpu_seconds() - before
    return {
        "CPU, ms": cpu * 1000 / len(latencies),
        "mean latency, ms": statistics.mean(latencies),
        "longest, ms": max(latencies),
    }
