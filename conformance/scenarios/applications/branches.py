"""What the interactive workflows share."""

import asyncio
from collections.abc import AsyncGenerator, Coroutine
from contextlib import asynccontextmanager

from conformance.scenarios.applications.application import SECOND
from conformance.scenarios.applications.world import service
from durable_core import Retry

RETRY = Retry(first=10 * SECOND, attempts=3)
NOT_HEARD = "no signal reaches a cancelled workflow until it has got `Cancelled`, after its steps"


def do(run, verb: str, *items: object, **options: object):
    """Runs a step that is named after its effect, and has retries of its own."""
    name = " ".join([verb, *map(str, items)])
    return run.step(name, getattr(service, verb), *items, **{"retry": RETRY, **options})


async def first_of(**calls: Coroutine) -> str:
    """Returns the name of the call that ends first, or raises its exception. Cancels the rest."""
    tasks = {name: asyncio.create_task(call) for name, call in calls.items()}
    try:
        done, _ = await asyncio.wait(tasks.values(), return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in tasks.values():
            task.cancel()
    winner = next(name for name, task in tasks.items() if task in done)
    tasks[winner].result()
    return winner


@asynccontextmanager
async def beside(call: Coroutine) -> AsyncGenerator[asyncio.Task]:
    """Runs a call in the background until the block ends."""
    task = asyncio.create_task(call)
    try:
        yield task
    finally:
        task.cancel()


async def messages(run, kind: type = str, **options: object) -> AsyncGenerator:
    """Yields the value of each message, until a `timeout=` expires."""
    last = None
    while batch := await run.receive(f"after {last}", kind, after=last, **options):
        for message in batch:
            yield message.value
        last = batch[-1].key
