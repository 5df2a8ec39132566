"""The waiters of a limit that a deploy has removed do not wait for each other."""

import asyncio
from datetime import timedelta

import pytest

import durable_core
import durable_flow.runtime
from durable_core.contract import Slot
from durable_flow.limit import Limit
from durable_flow.runtime import Run, Worker

pytestmark = pytest.mark.slow

COUNT = 30
MONTH = timedelta(days=30)
SLOTS = [Slot("exports, at once", "export", 1)]


@pytest.fixture(params=["sqlite", "postgres", "redis"])
def url(request, tmp_path):
    if request.param == "sqlite":
        return f"sqlite:///{tmp_path}/store.db"
    if request.param == "postgres":
        return request.getfixturevalue("postgres_database")
    return request.getfixturevalue("own_redis").url


@pytest.mark.parametrize("later", [None, Limit("other", at_once=COUNT)], ids=["removed", "renamed"])
async def test_all_begin_while_the_first_still_runs(url, later):
    """RUN-STEP-WITHDRAW-UNREACHED: no step ends before all have begun."""
    all_began = asyncio.Barrier(COUNT + 1)

    async def export() -> None:
        await all_began.wait()

    def under(limit):
        async def body(run: Run) -> None:
            await run.step("export", export, limit=limit)

        return {"export": body}

    async with durable_core.open(url) as store:
        holder = await store.checkpointer.claim("other", MONTH, MONTH)
        assert await store.acquire(holder, SLOTS, MONTH) is None
        await durable_flow.runtime.start_many(
            store, {f"export/{one}": None for one in range(COUNT)}
        )
        await Worker(store).settle(under(Limit("exports", at_once=1)))
        await store.vacate(holder, SLOTS, timedelta(minutes=10))
        async with Worker(store).running(under(later)), asyncio.timeout(100):
            await all_began.wait()
