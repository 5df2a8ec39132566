"""Claims a workflow, for the tests of the stores."""

import asyncio
from datetime import timedelta

from durable_core.contract import Checkpointer, Durable, Pass

LONG = timedelta(hours=1)


async def claimed(store: Durable, workflow: str = "w") -> Pass:
    """Claims a workflow that nobody holds."""
    holder = await store.checkpointer.claim(workflow, LONG, LONG)
    assert holder is not None
    return holder


async def claim_when_free(
    checkpointer: Checkpointer,
    workflow: str = "w",
    budget: timedelta = LONG,
    alive: timedelta = LONG,
) -> Pass:
    """Claim, as soon as that is possible."""
    async with asyncio.timeout(30):
        while (holder := await checkpointer.claim(workflow, budget, alive)) is None:  # noqa: ASYNC110 - until it lapses
            await asyncio.sleep(0.001)
    return holder
