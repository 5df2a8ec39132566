"""A block that stops looks only at the tasks that await a call, and still finds each cleanup."""

import asyncio

import anyio
import pytest
from saga_shop import Shop, is_undone
from timed_world import in_virtual_time

from durable_flow.runtime._introspection import cleanup_blocks


async def in_task(work):
    await asyncio.create_task(work())


async def gathered(work):
    await asyncio.gather(asyncio.gather(work()))


async def shielded(work):
    await asyncio.shield(work())


async def waited(work):
    (task,), _ = await asyncio.wait([asyncio.create_task(work())])
    task.result()


async def timed(work):
    await asyncio.wait_for(asyncio.create_task(work()), 100)


async def grouped(work):
    async with asyncio.TaskGroup() as group:
        group.create_task(work())


async def in_anyio(work):
    async with anyio.create_task_group() as group:
        group.start_soon(work)


OF_ASYNCIO = [in_task, gathered, shielded, waited, timed, grouped]


@pytest.mark.parametrize("join", OF_ASYNCIO)
@in_virtual_time
async def test_stopping_a_block_reads_each_branch_only_a_few_times(join, monkeypatch):
    branches, reads = 60, 0
    waiting_frames = cleanup_blocks.waiting_frames

    def counted(task):
        nonlocal reads
        reads += 1
        return waiting_frames(task)

    async def branch(run, number):
        await shop.step(run, f"reserve {number}")
        await join(lambda: shop.step(run, f"confirm {number}"))

    monkeypatch.setattr(cleanup_blocks, "waiting_frames", counted)
    shop = Shop(
        lambda run: asyncio.gather(*(branch(run, number) for number in range(branches))),
        down=["reserve 0"],
    )
    shop.durations.update({f"reserve {number}": 1 for number in range(branches)})
    assert is_undone(await shop.run_order())
    assert shop.done[-1] == "refund"
    assert branches <= reads < 10 * branches


@pytest.mark.parametrize("join", [*OF_ASYNCIO, in_anyio])
@in_virtual_time
async def test_twin_a_task_that_a_cleanup_awaits_goes_on(join):
    async def branch(run):
        try:
            await run.awaiting("never", bool)
        finally:
            await join(lambda: in_task(lambda: shop.step(run, "unlock")))

    shop = Shop(lambda run: asyncio.gather(branch(run), shop.step(run, "ship")), down=["ship"])
    assert is_undone(await shop.run_order())
    assert shop.done == ["charge", "unlock", "refund"]
