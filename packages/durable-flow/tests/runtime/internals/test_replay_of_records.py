"""`replay` passes the histories that a killed worker or an earlier release has left."""

import asyncio
from datetime import timedelta

from workbench import Workbench

from durable_core import Retry, StepFailed
from durable_flow.runtime import start, status
from durable_flow.runtime.execution.replay_check import replay

ID = "order/1"
DAY = timedelta(days=1)
ONCE = Retry(attempts=1)


async def do() -> None: ...


async def with_records(records):
    bench = Workbench()
    await start(bench.store, ID)
    holder = await bench.store.checkpointer.claim(ID, DAY, DAY)
    for key, value in records.items():
        await bench.store.checkpointer.record(holder, key, value)
    await bench.store.checkpointer.release(holder)
    return bench


async def test_a_patch_does_not_keep_its_branch_from_the_step_that_another_waits_for():
    """RUN-REPLAY-UNCHANGED: a worker was killed in "pay", before the order had "pack"."""

    async def pack(run):
        if await run.patched("weigh"):
            await run.step("weigh", do)
        await run.step("pack", do)

    async def order(run):
        await asyncio.gather(run.step("pay", do), pack(run))

    bench = await with_records(
        {"life:order:1": {"order": [], "waiting": ["pay", "pack"]}, "pack": None}
    )
    assert await replay(bench.store, ID, order)
    await bench.settle({"order": order})
    assert (await status(bench.store, ID)).state == "finished"


async def test_the_handler_of_a_revived_step_is_not_left_out():
    """RUN-REPLAY-UNCHANGED: the records are those of a release that needed no force for this."""

    async def order(run):
        try:
            await run.step("ship", do, retry=ONCE)
        except StepFailed:
            await run.step("restock", do)
            raise

    failure = {"kind": "ConnectionError", "message": "", "attempt": 1, "due": None}
    bench = await with_records({"again:1:ship": failure, "restock": None, "again:2:ship": None})
    assert (await replay(bench.store, ID, order)).left_out == ()
