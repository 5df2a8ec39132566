"""A job's result and its outcome share a commit.

`test_head_start.py` compares the records, events and log lines with those of two commits.
"""

import asyncio
from collections import Counter
from datetime import timedelta
from decimal import Decimal

import pytest

from durable_conformance import memory
from durable_conformance.memory import MemoryDurable
from durable_core import Finished
from durable_flow import checkpoint
from durable_flow.runtime import Worker
from durable_flow.runtime.events import PassEnded


@pytest.fixture
def commits(monkeypatch):
    """Counts the calls that have written a step with its outcome, and those that were declined."""
    counts = Counter()
    real = memory.reference.finish_with

    def counting(*arguments):
        state, is_finished = real(*arguments)
        counts["shared" if is_finished else "declined"] += 1
        return state, is_finished

    monkeypatch.setattr(memory.reference, "finish_with", counting)
    return counts


@pytest.fixture
def around_commit(monkeypatch):
    """Has `finish_with` call a function that gets the real call, as part of the store's package."""

    def patch(around):
        real = MemoryDurable.finish_with

        def finish_with(*arguments, **options):
            return around(lambda: real(*arguments, **options))

        monkeypatch.setattr("durable_core.backend._wrappers._package_of", lambda _: "one")
        monkeypatch.setattr(MemoryDurable, "finish_with", finish_with)

    return patch


async def run(store, job, **options):
    await job.workflow.start(store, 1, {}, **options)
    await Worker(store).settle(job)
    return await job.workflow.result(store, 1)


@pytest.mark.parametrize("value", [None, 7, "seven", {"lines": [1, 2.5, None]}])
@pytest.mark.parametrize("options", [{}, {"tags": {"tenant": "acme"}}])
async def test_a_json_result_takes_one_commit(bench, commits, value, options):
    """RUN-JOB-ONE-COMMIT"""
    job = bench.job(lambda: value, name="job")
    assert await run(bench.store(), job, **options) == Finished(value)
    assert commits == {"shared": 1}


async def test_twin_other_jobs_take_two(bench, commits):
    """RUN-JOB-ONE-COMMIT"""

    @bench.declare
    async def typed() -> Decimal:
        return Decimal("1.10")

    @bench.declare(on_failure=lambda: None)
    async def handled() -> int:
        return 1

    assert await run(bench.store(), typed) == Finished(Decimal("1.10"))
    assert await run(bench.store(), handled) == Finished(1)
    assert not commits


async def test_twin_a_job_with_a_checkpoint_takes_two(bench, commits):
    """RUN-JOB-ONE-COMMIT"""

    @bench.declare
    async def export() -> int:
        await checkpoint(1)
        return 2

    assert await run(bench.store(), export) == Finished(2)
    assert not commits


async def test_twin_a_store_with_its_own_finish_gets_that_call(bench):
    """RUN-JOB-ONE-COMMIT"""
    outcomes = []

    class Audited(MemoryDurable):
        async def finish(self, turn, value, /, **options):
            outcomes.append(value)
            return await super().finish(turn, value, **options)

    await run(Audited(), bench.job(lambda: 7, name="job"))
    assert outcomes == [7]


async def test_a_supplied_result_wins(bench, commits):
    """RUN-JOB-ONE-COMMIT"""
    store = bench.store()

    @bench.declare
    async def count() -> int:
        await store.checkpointer.supply("count/1", "run", {"value": 2})
        return 1

    assert await run(store, count) == Finished(2)
    assert commits == {"declined": 1}


async def test_a_lost_reply_runs_nothing_again(bench, around_commit, caplog):
    """RUN-JOB-ONE-COMMIT"""
    calls, replies = [], []

    async def lose_first_reply(call):
        replies.append(await call())
        if len(replies) == 1:
            raise ConnectionError
        return replies[-1]

    around_commit(lose_first_reply)
    job = bench.job(lambda: calls.append(1), name="job")
    assert await run(bench.store(), job) == Finished(None)
    assert (calls, replies, caplog.messages) == ([1], [True, True], [])


async def test_a_result_is_kept_if_its_worker_has_taken_the_job_again(bench, around_commit):
    """RUN-WORK-OVERRUN: the store has not answered the commit for a whole lease."""
    store, calls = bench.store(lease=timedelta(milliseconds=300)), []
    is_taken_again = asyncio.Event()

    async def outlast_lease(_call):
        if len(calls) > 1:
            return False
        if not is_taken_again.is_set():
            bench.clock.advance(timedelta(seconds=1))
            await is_taken_again.wait()
        raise ConnectionError

    async def begin(*arguments, **options):
        turns = await MemoryDurable.begin(store, *arguments, **options)
        if turns and calls:
            is_taken_again.set()
        return turns

    store.begin = begin
    around_commit(outlast_lease)
    job = bench.job(lambda: calls.append(1), name="job")
    await job.workflow.start(store, 1, {})
    events = asyncio.Queue()
    async with Worker(store, observer=events.put_nowait).running(job):
        while not isinstance(await events.get(), PassEnded):
            pass
    bench.clock.advance(timedelta(hours=1))
    await Worker(store).settle(job)
    assert (await job.workflow.result(store, 1), calls) == (Finished(None), [1])


@pytest.mark.parametrize("is_declined", [False, True])
async def test_a_shutdown_during_the_commit_keeps_the_result(bench, around_commit, is_declined):
    """RUN-JOB-ONE-COMMIT"""
    store, events, calls = bench.store(), [], []
    is_sent, is_stopping = asyncio.Event(), asyncio.Event()

    async def answer_late(call):
        is_sent.set()
        await is_stopping.wait()
        return not is_declined and await call()

    around_commit(answer_late)
    job = bench.job(lambda: calls.append(1), name="job")
    await job.workflow.start(store, 1, {})
    worker = Worker(store, grace=timedelta(0), observer=events.append)
    working = asyncio.create_task(worker.run(job))
    await is_sent.wait()
    working.cancel()
    for _ in range(50):  # until the turn has got the cancellation
        await asyncio.sleep(0)
    is_stopping.set()
    await asyncio.wait([working])
    assert events[-1].ending == ("handed back" if is_declined else "completed")
    await Worker(store).settle(job)
    assert (await job.workflow.result(store, 1), calls) == (Finished(None), [1])
