"""A worker that ends when it has nothing to do."""

import asyncio
from datetime import timedelta

import pytest

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_core import Finished
from durable_core.errors import Misconfigured
from durable_flow.runtime import Run, Worker, result, start, status
from durable_flow.runtime.history import CrashCount, began_key
from durable_flow.runtime.worker._controls import work_in_burst
from durable_flow.runtime.worker._loop.burst import Burst

HOUR = timedelta(hours=1)


async def burst(store, functions, **options):
    worker = Worker(store, **options)
    work_in_burst(worker, Burst(may_end=True))
    await worker.run(functions)


async def parcel(run: Run) -> str:
    return run.workflow


async def test_it_runs_what_is_due_and_what_that_starts_but_waits_for_no_timer():
    """RUN-WORK-BURST"""
    store = MemoryDurable()

    async def order(run: Run) -> str:
        return await run.child("ship", "parcel/1", None, returns=str)

    async def reminder(run: Run) -> None:
        await run.sleep("later", HOUR)

    async def flaky(run: Run) -> None:
        raise ConnectionError

    for workflow in ("order/1", "reminder/1", "flaky/1", "unknown/1"):
        await start(store, workflow)
    await burst(store, [order, parcel, reminder, flaky])
    assert await result(store, "order/1") == Finished("parcel/1")
    states = [(await status(store, f"{name}/1")).state for name in ("reminder", "flaky")]
    assert states == ["sleeping", "retrying"]


async def test_a_free_slot_takes_what_a_running_step_waits_for():
    """RUN-WORK-BURST"""
    store = MemoryDurable()

    async def ship() -> str:
        await asyncio.sleep(0.01)  # until the worker has found nothing more
        await start(store, "parcel/1")
        return (await result(store, "parcel/1", str, wait=timedelta(seconds=20))).value

    async def order(run: Run) -> str:
        return await run.step("ship", ship)

    await start(store, "order/1")
    await burst(store, [order, parcel])
    assert await result(store, "order/1") == Finished("parcel/1")


@pytest.mark.parametrize("limit", [1, 50])
async def test_several_queues_take_turns_until_all_are_empty(limit):
    """RUN-WORK-BURST"""
    store = MemoryDurable()
    ran = []

    async def job(run: Run) -> None:
        ran.append(run.workflow.split("/")[1])

    for number in range(60):
        for queue in ("mail", "reports", "other"):
            await start(store, f"job/{queue}/{number}", queue=queue)
    await burst(store, [job], limit=limit, queues=["empty", "mail", "reports"])
    assert sorted(ran) == ["mail"] * 60 + ["reports"] * 60
    assert 20 <= ran[:60].count("mail") <= 40


class Unreachable(MemoryDurable):
    is_away = False

    async def begin(self, *arguments, **options):
        if self.is_away:
            raise ConnectionError("no route")
        return await super().begin(*arguments, **options)


async def test_a_store_that_does_not_answer_is_an_error_once_the_passes_have_ended():
    """RUN-WORK-BURST"""
    store = Unreachable(lease=timedelta(seconds=3))

    async def order(run: Run) -> None:
        store.is_away = True
        await run.step("pack", asyncio.sleep, 0.3, returns=object)

    await start(store, "order/1")
    with pytest.raises(Misconfigured, match="does not answer: ConnectionError: no route"):
        await burst(store, [order], grace=timedelta(0))
    assert await result(store, "order/1") == Finished(None)


async def test_a_workflow_that_has_crashed_its_process_gets_its_next_attempt():
    """RUN-WORK-BURST"""
    clock = ManualClock()
    store = MemoryDurable(clock=clock)
    await start(store, "parcel/1")
    for _ in range(3):
        (turn,) = await store.begin(timedelta(0), HOUR)
        clock.advance(store.scheduler.lease * 2)
    await store.checkpointer.supply("parcel/1", began_key(turn.holder.token), crashed(turn))
    await burst(store, [parcel])
    assert await result(store, "parcel/1") == Finished("parcel/1")


def crashed(turn):
    return CrashCount(turn.delivery.lapses, 0).as_record()


async def test_it_deletes_all_that_has_expired_before_it_ends():
    """RUN-WORK-BURST-PURGE"""
    clock = ManualClock()
    store = MemoryDurable(clock=clock)
    await start(store, "parcel/old")
    await burst(store, [parcel])
    clock.advance(2 * HOUR)
    await start(store, "parcel/new")
    worker = Worker(store)
    work_in_burst(worker, Burst(may_end=True, retention=HOUR))
    await worker.run([parcel])
    assert await status(store, "parcel/old") is None
    assert await result(store, "parcel/new") == Finished("parcel/new")
