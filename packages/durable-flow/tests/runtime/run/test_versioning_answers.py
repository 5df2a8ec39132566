"""`run.patched` in a workflow that has got somewhere through answers alone."""

import asyncio

import pytest
from shop import Shop

from durable_conformance.testing import replay
from durable_core import Finished, GiveUp
from durable_flow.runtime import Run, Worker, WorkflowCache, answer, revive, start, status
from durable_flow.runtime.execution import ALIVE, BUDGET, resume


async def old(run: Run):
    await run.awaiting("approved", bool)
    await run.awaiting("receipt", str)


async def new(run: Run):
    is_patched = await run.patched("manager first")
    await old(run)
    return is_patched


async def finish(shop, body=new):
    """Gives the answers that are missing, and returns what `patched` said."""
    await shop.settle(body)
    for key, value in {"approved": True, "receipt": "taxi"}.items():
        await shop.store.arrive("w", key, value)
    await shop.settle(body)
    ended = await shop.result("w")
    assert isinstance(ended, Finished)
    return ended.value


async def waits_for(shop, key):
    while [wait.key for wait in (await status(shop.store, "w")).waiting] != [key]:  # noqa: ASYNC110
        await asyncio.sleep(0.001)


@pytest.mark.parametrize("cache", [None, WorkflowCache(min_records=0)], ids=["replayed", "cached"])
async def test_an_answer_that_was_read_counts(cache):
    """RUN-PATCHED: and `replay` refuses a new wait before it."""
    shop = Shop()

    async def unguarded(run: Run):
        await run.awaiting("manager", bool)
        await old(run)

    await start(shop.store, "w")
    async with Worker(shop.store, cache=cache).running(old):
        await waits_for(shop, "approved")
        await answer(shop.store, "w", "approved", True)
        await waits_for(shop, "receipt")
    assert not await replay(shop.store, "w", unguarded)
    assert await finish(shop) is False


async def test_an_answer_that_no_pass_has_read_does_not_count():
    """RUN-PATCHED: whether the workflow waited for it or not."""
    shop = Shop()
    await start(shop.store, "w")
    await shop.store.arrive("w", "receipt", "taxi")
    await shop.settle(old)
    await answer(shop.store, "w", "approved", True)
    assert await finish(shop) is True


async def test_a_patch_after_the_last_answer_that_was_read_is_true():
    """RUN-PATCHED: the workflow waits right after it."""
    shop = Shop()

    async def between(run: Run):
        await run.awaiting("approved", bool)
        is_patched = await run.patched("between")
        await run.awaiting("receipt", str)
        return is_patched

    await start(shop.store, "w")
    await shop.store.arrive("w", "approved", True)
    await shop.settle(old)
    assert await finish(shop, between) is True


@pytest.mark.parametrize("ending", ["fails", "is shut down", "is resumed"])
async def test_an_answer_counts_however_the_pass_that_read_it_ends(ending):
    """RUN-PATCHED: though the step after it has no record."""
    shop = Shop()
    began = asyncio.Event()

    async def pay() -> None:
        if ending == "fails":
            raise GiveUp("the bank is closed")
        began.set()
        await asyncio.Event().wait()

    async def paying(run: Run):
        await run.awaiting("approved", bool)
        await run.step("pay", pay)

    await start(shop.store, "w")
    await shop.store.arrive("w", "approved", True)
    if ending == "fails":
        await shop.settle(paying)
        await revive(shop.store, "w")
    elif ending == "is shut down":
        working = asyncio.create_task(Worker(shop.store).run(paying))
        await began.wait()
        working.cancel()
        await asyncio.wait([working])
    else:
        holder = await shop.store.checkpointer.claim("w", BUDGET, ALIVE)
        await resume(shop.store.checkpointer, holder, old)
        await shop.store.checkpointer.release(holder)
    assert await finish(shop) is False


async def test_an_answer_before_a_recorded_step_costs_no_record():
    shop = Shop()

    async def body(run: Run):
        await run.awaiting("approved", bool)
        await run.step("pay", shop.note, "paid")
        await run.awaiting("receipt", str)

    await start(shop.store, "w")
    await shop.store.arrive("w", "approved", True)
    await shop.settle(body)
    assert list(await shop.store.checkpointer.load("w")) == ["input", "approved", "pay"]
