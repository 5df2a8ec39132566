"""`Retry(count_lost=True)` for `def` workflows, jobs, limits and the testing tools."""

import asyncio
import itertools
from datetime import timedelta

import pytest
from killing import World

import durable_core
from durable_conformance.testing import crash_everywhere
from durable_core import Cancelled, Failed, Finished, Retry
from durable_flow import workflow
from durable_flow.blocking import BlockingClient, BlockingRun
from durable_flow.jobs import current_job, eager
from durable_flow.jobs._waiting_key import enqueue_or_join
from durable_flow.limit import Limit
from durable_flow.runtime import Run, Worker, revive
from durable_flow.runtime.history._calls import WAITING_PREFIX

ONCE = Retry(attempts=1, count_lost=True)
job = BlockingClient("memory://").job


@pytest.fixture
def world(monkeypatch):
    return World(monkeypatch)


def single(world, kind, **options):
    def w(run: BlockingRun) -> str:
        return run.step("work", world.work, retry=ONCE, **options)

    async def of_async_job() -> str:
        return await world.work()

    def of_plain_job() -> str:
        return asyncio.run(world.work())

    if kind == "def":
        return workflow(w)
    function = of_async_job if kind == "async job" else of_plain_job
    return job(retry=ONCE, name="w", **options)(function).workflow


@pytest.mark.parametrize("kind", ["def", "async job", "plain job"])
async def test_only_a_revival_runs_it_again(world, kind):
    flow = single(world, kind)
    await flow.start(world.store, 1)
    assert "AttemptLost" in (await world.settle([flow])).reason
    assert len(world.begun) == 1
    world.kills = False
    await revive(world.store, "w/1", force=True)
    assert await world.settle([flow]) == Finished("work")


@pytest.mark.parametrize("kind", ["def", "async job"])
async def test_the_loss_is_recorded_without_a_slot_of_the_limit(world, kind):
    flow = single(world, kind, limit=Limit("bank", at_once=1, per_hour=1))
    await flow.start(world.store, 1)
    await world.run_worker([flow])
    world.clock.advance(timedelta(hours=1))
    world.kills = False
    await flow.start(world.store, 2)
    await world.run_worker([flow])
    assert "AttemptLost" in (await flow.result(world.store, 1)).reason
    assert await flow.result(world.store, 2) == Finished("work")


async def test_the_job_and_its_failure_handler_see_lost_attempts(world):
    seen = []

    async def report(failed) -> None:
        seen.append((failed.error_type, current_job().attempt))

    @job(name="w", retry=Retry(attempts=2, count_lost=True), on_failure=report)
    async def pay() -> None:
        seen.append(current_job().attempt)
        await world.work()

    await pay.workflow.start(world.store, 1)
    await world.settle([pay])
    assert seen == [1, 2, ("AttemptLost", 2)]


async def test_one_revival_suffices_after_a_crash_at_any_write():
    seen = []

    async def report() -> None:
        pass

    @job(name="w", retry=ONCE, on_failure=report)
    async def pay() -> None:
        seen.append("pay")
        raise OSError

    for writes in itertools.count():
        seen.clear()
        with pytest.MonkeyPatch.context() as monkeypatch:
            world = World(monkeypatch)
            await pay.workflow.start(world.store, 1)
            has_died = await world.run_worker([pay], writes)
            for rounds in 1, 2:
                ended = await world.settle([pay])
                assert isinstance(ended, Failed)
                assert len(seen) == rounds, writes
                await revive(world.store, "w/1", force="AttemptLost" in ended.reason)
        if not has_died:
            return


def test_the_blocking_client_repeats_a_refund_with_revive_and_not_with_cancel(tmp_path):
    url, refunds = f"sqlite:///{tmp_path}/store.db", []

    def refund() -> None:
        refunds.append(1)
        raise OSError

    @workflow
    def order(run: BlockingRun) -> None:
        try:
            run.awaiting("shipped", bool)
        except Cancelled:
            run.step("refund", refund, retry=ONCE)
            raise

    async def settle():
        async with durable_core.open(url) as store:
            await Worker(store).settle([order])

    with BlockingClient(url) as client:
        client.start(order, 1)
        for request, count in (client.cancel, 1), (client.cancel, 1), (client.revive, 2):
            request("order/1")
            asyncio.run(settle())
            assert len(refunds) == count


def test_eager_mode_runs_the_job_once():
    paid = []
    pay = job(name="pay", retry=ONCE)(lambda amount: paid.append(amount))
    with eager():
        pay.delay(5)
    assert paid == [5]


@pytest.mark.slow
async def test_crash_everywhere_accepts_retries_and_races():
    errors = [OSError()]

    async def flaky() -> int:
        if errors:
            raise errors.pop()
        return 1

    async def hang() -> None:
        await asyncio.Event().wait()

    async def flow(run: Run) -> int:
        first = await run.step("first", flaky, retry=Retry(attempts=2, count_lost=True))
        hanging = asyncio.create_task(run.step("hang", hang, retry=ONCE))
        second = await run.step("second", flaky, retry=ONCE)
        hanging.cancel()
        return first + second + await run.step("third", flaky, retry=ONCE)

    assert (await crash_everywhere(flow)).value == 3


async def test_the_next_call_of_a_waiting_key_does_not_repeat_a_lost_run(world):
    @job(name="w", retry=ONCE)
    async def pay(name: str) -> str:
        return await world.work(name)

    key = f"w/{WAITING_PREFIX}1"
    for name in "first", "second":
        await enqueue_or_join(world.store, key, {"name": name}, [], {})
        assert "AttemptLost" in (await world.settle([pay], key)).reason
    assert world.begun == ["first", "second"]
