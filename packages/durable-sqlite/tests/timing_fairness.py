"""The shares of processes that write to one file, by real time. It needs an idle machine."""

import asyncio
from collections import Counter

from durable_sqlite import SqliteDurable


async def test_four_processes_are_served_fairly(durable: SqliteDurable, child) -> None:
    """While three others write as fast as they can, each of the four gets its share of every few
    hundred commits.
    """
    processes = [child("write") for _ in range(4)]
    for process in processes:
        assert process.stdout.readline().strip() == "ready"

    async def counts() -> Counter[str]:
        listed = await durable.workflows(limit=1_000)
        total: Counter[str] = Counter()
        for one in listed:
            total[one.workflow.split("/")[0]] += one.records
        return total

    async with asyncio.timeout(60):
        while len(await counts()) < 4:  # noqa: ASYNC110 - what other processes do
            await asyncio.sleep(0.01)
        for _ in range(3):
            before = await counts()
            while sum((after := await counts()).values()) < sum(before.values()) + 1_500:  # noqa: ASYNC110 - as above
                await asyncio.sleep(0.01)
            gained = after - before
            assert len(gained) == 4
            assert min(gained.values()) * 8 > max(gained.values())
    for process in processes:
        process.kill()
