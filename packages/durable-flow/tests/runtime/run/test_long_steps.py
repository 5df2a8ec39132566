"""Steps that stop when their workflow is cancelled, and steps that resume from a checkpoint."""

import asyncio
import time
from dataclasses import dataclass
from datetime import timedelta

import pytest
from shop import HOUR, SECOND, Shop

from durable_conformance.testing import crash_everywhere, replay
from durable_core import Cancelled, Failed, Finished, Retry
from durable_flow import workflow
from durable_flow.runtime import (
    Run,
    Worker,
    cancel,
    checkpoint,
    in_thread,
    last_checkpoint,
    raise_if_cancelled,
    start,
    status,
)
from durable_flow.runtime.history import checkpoint_count

QUICK = Retry(first=SECOND, most=SECOND)


@pytest.fixture(autouse=True)
def _quick_polls(tune):
    tune(poll_interval=0.001)


def spin(began) -> None:
    began()
    while True:
        raise_if_cancelled()
        time.sleep(0.001)


async def hang(began) -> None:
    began()
    await asyncio.Event().wait()


@pytest.mark.parametrize("effect", [hang, in_thread(spin)])
@pytest.mark.parametrize("by", ["cancel", "deadline"])
async def test_a_cancellable_step_stops(effect, by):
    """RUN-STEP-CANCELLABLE: it records no attempt, and the cleanup is not stopped."""
    shop = Shop()
    loop = asyncio.get_running_loop()
    running = asyncio.Event()

    async def undo() -> None:
        await asyncio.sleep(0.01)
        shop.log.append("undone")

    async def body(run: Run):
        def began():
            loop.call_soon_threadsafe(running.set)

        try:
            await run.step("long", effect, began, returns=object, cancellable=True, retry=QUICK)
        except Cancelled:
            await run.step("undo", undo, cancellable=True)
            raise

    await start(shop.store, "w", deadline=SECOND)
    settling = asyncio.ensure_future(shop.settle(body))
    await running.wait()
    if by == "cancel":
        await cancel(shop.store, "w", "stop")
    else:
        shop.clock.advance(SECOND)
    await settling
    reason = "stop" if by == "cancel" else "its deadline has passed"
    assert (await shop.result("w"), shop.log) == (Failed(reason, cancelled=True), ["undone"])
    assert not [key for key in await shop.store.checkpointer.load("w") if "long" in key]
    assert await replay(shop.store, "w", body)


async def test_what_a_stopped_step_returns_is_its_result():
    """RUN-STEP-CANCELLABLE: so that the workflow can undo it."""
    shop = Shop()

    async def stubborn() -> str:
        try:
            await cancel(shop.store, "w")  # the step may be stopped before this returns
            await asyncio.Event().wait()
        except asyncio.CancelledError:
            return "done"

    async def body(run: Run):
        return await run.step("long", stubborn, cancellable=True)

    await start(shop.store, "w")
    await shop.settle(body)
    assert await shop.result("w") == Finished("done")


async def test_a_step_cannot_be_both_cancellable_and_at_most_once():
    shop = Shop()

    async def body(run: Run):
        await run.step("pay", shop.note, 1, cancellable=True, at_most_once=True)

    await start(shop.store, "w")
    await shop.settle(body)
    assert "Remove one of the two options" in (await shop.result("w")).reason


@pytest.mark.parametrize("blocks", [False, True])
async def test_the_next_attempt_continues_from_the_checkpoint(blocks):
    """RUN-CHECKPOINT: also from one that was too soon for a write, and few are stored."""
    shop = Shop()

    def rows():
        first = last_checkpoint(int, 0)
        shop.log.append(first)
        yield from range(first, 300)
        assert last_checkpoint(int) == 300
        if not first:
            raise ConnectionError

    async def copy() -> None:
        for row in rows():
            await checkpoint(row + 1)

    def copy_blocking() -> None:
        for row in rows():
            checkpoint(row + 1)

    async def body(run: Run):
        await run.step("copy", in_thread(copy_blocking) if blocks else copy, retry=QUICK)

    await start(shop.store, "w")
    await shop.settle(body)
    await shop.settle(body, HOUR)
    assert (await shop.result("w"), shop.log) == (Finished(None), [0, 300])
    assert checkpoint_count(await shop.store.checkpointer.load("w"), "copy") < 200
    assert await replay(shop.store, "w", body)


async def test_a_checkpoint_that_was_too_soon_is_stored_while_the_step_runs():
    """RUN-CHECKPOINT: the step need not take another."""
    shop = Shop()

    async def burst() -> None:
        for number in range(110):
            await checkpoint(number)
        while 109 not in (await shop.store.checkpointer.load("w")).values():  # noqa: ASYNC110
            await asyncio.sleep(0.02)

    async def body(run: Run):
        await run.step("burst", burst, timeout=timedelta(seconds=30))

    await start(shop.store, "w")
    await shop.settle(body)
    assert await shop.result("w") == Finished(None)


@dataclass
class Progress:
    rows: int


async def test_a_checkpoint_of_another_type_is_retried_until_the_code_accepts_it():
    """RUN-CHECKPOINT-TYPE"""
    shop = Shop()
    wanted = int

    async def copy() -> int:
        if rows := last_checkpoint(wanted, 0):
            return rows
        await checkpoint(7)
        raise ConnectionError

    @workflow(retry=Retry.forever())
    async def export(run: Run) -> int:
        return await run.step("copy", copy)

    await export.start(shop.store, 1)
    for wanted in int, Progress, Progress:  # noqa: B007 - `copy` reads it
        shop.clock.advance(HOUR)
        await Worker(shop.store, retry=Retry(attempts=1)).settle([export])
    assert "accept the old one too" in (await status(shop.store, "export/1")).reason
    wanted = Progress | int
    shop.clock.advance(HOUR)
    await Worker(shop.store).settle([export])
    assert await shop.result("export/1") == Finished(7)


async def test_a_deploy_loses_no_checkpoint():
    """RUN-CHECKPOINT: not even one that was too soon for a write."""
    shop = Shop()
    worker = Worker(shop.store, grace=timedelta(0))

    async def burst() -> int:
        if (last := last_checkpoint(int)) is not None:
            return last
        for number in range(110):
            await checkpoint(number)
        worker.drain()
        return await asyncio.Future()

    async def body(run: Run):
        return await run.step("burst", burst)

    await start(shop.store, "w")
    await worker.run(body)
    await shop.settle(body)
    assert await shop.result("w") == Finished(109)


async def count() -> int:
    for number in range(last_checkpoint(int, 0), 3):
        await checkpoint(number + 1)
    return 3


async def test_checkpoints_survive_every_crash_and_do_nothing_outside_a_workflow():
    async def body(run: Run) -> int:
        return await run.step("count", count, cancellable=True)

    assert (await crash_everywhere(body)).value == await count() == 3


async def test_a_workflow_cannot_take_a_checkpoint_itself():
    async def body(run: Run):
        await checkpoint(1)

    shop = Shop()
    await start(shop.store, "w")
    await shop.settle(body)
    assert "only for step functions" in (await shop.result("w")).reason


async def test_all_cancellable_steps_stop_beside_other_branches():
    """RUN-STEP-CANCELLABLE: those of an `each` too, while a step without the option finishes."""
    shop = Shop()
    began = []
    stopped = asyncio.Event()

    async def item(number) -> None:
        began.append(number)
        try:
            await asyncio.Event().wait()
        finally:
            stopped.set()

    async def steady() -> None:
        await cancel(shop.store, "w", "stop")
        await stopped.wait()
        shop.log.append("finished")

    async def body(run: Run):
        async with asyncio.TaskGroup() as group:
            group.create_task(run.each("item", item, range(5), at_once=2, cancellable=True))
            group.create_task(run.awaiting("never", bool))
            group.create_task(run.step("steady", steady))

    await start(shop.store, "w")
    await shop.settle(body)
    assert await shop.result("w") == Failed("stop", cancelled=True)
    assert (began, shop.log) == ([0, 1], ["finished"])
