"""What a model call costs more when it is durable: `python -m conformance.benchmarks.model_calls`.

The models answer at once, so all that is seen is the framework and the store. Every round measures
everything once, so that a slow minute of the machine falls on all alike. What is printed are
medians of this process's CPU time; read the ratios.
"""

from __future__ import annotations

import argparse
import asyncio
import statistics
import tempfile
import time
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from itertools import count
from typing import cast

from agents import Agent as Assistant
from agents import set_tracing_disabled
from agents.testing import ModelStep, ScriptedModel, assistant_message
from pydantic_ai import Agent
from pydantic_ai.models.test import TestModel

import durable_postgres
import durable_redis
import durable_sqlite
from durable_ai.openai_agents import Runner
from durable_ai.pydantic_ai import Durability
from durable_conformance import servers
from durable_conformance.memory import MemoryDurable
from durable_core import Durable, Run, Worker, start

numbers = count()


def bodies(calls: int) -> dict[str, Callable[[Run], Awaitable[None]]]:
    """Workflows that ask a model so many times; without a run they ask it directly."""
    agent = Agent(TestModel(custom_output_text="tea"), name="agent", capabilities=[Durability()])

    async def pydantic_ai(run: Run) -> None:
        for number in range(calls):
            await agent.run(f"question {number}")

    async def openai_agents(run: Run) -> None:
        model = ScriptedModel([ModelStep(output=[assistant_message("tea")])] * calls)
        for number in range(calls):
            await Runner.run(Assistant("agent", model=model), f"question {number}")

    return {"Pydantic AI": pydantic_ai, "OpenAI Agents SDK": openai_agents}


async def main(rounds: int, calls: int) -> None:
    set_tracing_disabled(True)
    async with AsyncExitStack() as stack:
        postgres, redis = (
            stack.enter_context(servers.postgres()),
            stack.enter_context(servers.redis()),
        )
        folder = stack.enter_context(tempfile.TemporaryDirectory())
        stores: dict[str, Durable | None] = {
            "without": None,
            "memory": await stack.enter_async_context(MemoryDurable()),
            "SQLite": await stack.enter_async_context(
                durable_sqlite.open(f"sqlite:///{folder}/calls.db")
            ),
            "Postgres": await stack.enter_async_context(durable_postgres.open(postgres.url)),
            "Redis": await stack.enter_async_context(durable_redis.open(redis.url)),
        }
        taken: dict[tuple[str, str], list[float]] = {}
        for turn in range(rounds + 1):
            for name, body in bodies(calls).items():
                for store, durable in stores.items():
                    work: Awaitable[None]
                    if durable is not None:
                        await start(durable, f"calls/{next(numbers)}")
                        work = Worker(durable).settle({"calls": body})
                    else:
                        work = body(cast("Run", None))  # it does not look at it
                    before = time.process_time()
                    await work
                    if turn:  # the first one warms up
                        taken.setdefault((name, store), []).append(time.process_time() - before)
        for (name, store), spent in taken.items():
            each, bare = statistics.median(spent), statistics.median(taken[name, "without"])
            print(
                f"{name:18} {store:9} {each / calls * 1000:5.2f} ms a call, {each / bare:.1f} times"
            )


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--calls", type=int, default=50)
    asyncio.run(main(**vars(parser.parse_args())))
