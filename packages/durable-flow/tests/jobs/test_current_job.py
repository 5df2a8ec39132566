"""`current_job`."""

import asyncio
from contextlib import suppress
from datetime import timedelta

import pytest

from durable_core import Finished, GiveUp, Retry
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.jobs import CurrentJob, current_job

HOUR = timedelta(hours=1)


@pytest.mark.parametrize("kind", ["plain", "async", "returns an awaitable"])
def test_it_has_the_id_the_key_the_name_and_the_attempt(either, kind):
    seen = []

    def plain():
        seen.append(current_job())
        if len(seen) < 3:
            raise OSError

    async def asynchronous():
        await asyncio.to_thread(plain)

    function = {"plain": plain, "async": asynchronous}.get(kind, lambda: asynchronous())
    job = either.job(function, name="export", retry=Retry(attempts=3))
    handle = job.options(key="2027/03").delay()
    for _ in range(3):
        either.settle(job, after=HOUR)
    assert seen == [CurrentJob(handle.id, "2027/03", "export", number) for number in (1, 2, 3)]
    assert current_job() is None


@pytest.mark.parametrize(("retry", "attempts"), [(None, 1), (Retry(attempts=3), 3)])
def test_the_job_and_its_handler_see_the_attempts_of_the_policy(either, retry, attempts):
    seen = []

    def note():
        seen.append(current_job().attempts)

    def fail():
        note()
        raise GiveUp("no")

    job = either.job(fail, name="export", retry=retry, on_failure=note)
    with suppress(GiveUp):  # in eager mode
        job.delay()
    either.settle(job)
    assert seen == [attempts, attempts]


def test_a_job_that_a_job_enqueues_is_itself(either):
    seen = []
    inner = either.job(lambda: seen.append(current_job().name), name="inner")

    @either.declare
    def outer():
        inner.delay()
        seen.append(current_job().name)

    outer.delay()
    either.settle(outer, inner)
    assert sorted(seen) == ["inner", "outer"]


def test_the_attempts_count_from_one_after_a_revive(bench):
    attempts = []

    @bench.declare(retry=Retry(attempts=2))
    def broken():
        attempts.append(current_job().attempt)
        raise OSError

    handle = broken.delay()
    for _ in range(2):
        bench.settle(broken)
        bench.settle(broken, after=HOUR)
        bench.revive(handle.id)
    assert attempts == [1, 2, 1, 2]


def test_there_is_none_in_a_direct_call_or_a_step(bench):
    @bench.declare
    def is_outside():
        return current_job() is None

    @workflow
    def flow(run: BlockingRun) -> bool:
        return run.step("step", is_outside, returns=bool)

    bench.start(flow, 1)
    bench.settle(flow)
    assert (is_outside(), bench.result(flow, 1)) == (True, Finished(True))
