"""A limit whose number is 0 for a while."""

from datetime import timedelta

import pytest

from durable_core import Finished
from durable_flow import Limit, Saga, workflow
from durable_flow.runtime import Run

MINUTE = timedelta(minutes=1)


class Tenant:
    def __init__(self):
        self.rate, self.done = 0, []

    def limit(self):
        return Limit("tenant", per_minute=self.rate)

    async def deliver(self) -> None:
        self.done.append("deliver")

    async def refund(self) -> None:
        self.done.append("refund")


def as_job(bench, tenant):
    @bench.declare(limit=tenant.limit)
    async def work() -> None:
        await tenant.deliver()

    work.options(key=1).delay()
    return work


def as_workflow(bench, tenant):
    @workflow(limit=lambda: tenant.limit())
    async def work(run: Run) -> None:
        await run.step("deliver", tenant.deliver)

    bench.start("work/1")
    return work


def as_step_of_saga(bench, tenant):
    @workflow
    async def work(run: Run) -> None:
        async with Saga(run) as saga:
            saga.undo("refund", tenant.refund)
            await run.step("deliver", tenant.deliver, limit=tenant.limit())

    bench.start("work/1")
    return work


def as_step_of_def(bench, tenant):
    @workflow
    def work(run) -> None:
        run.step("deliver", tenant.deliver, limit=tenant.limit())

    bench.start("work/1")
    return work


@pytest.mark.parametrize("start", [as_job, as_workflow, as_step_of_saga, as_step_of_def])
def test_the_backlog_waits_without_using_up_attempts(bench, start):
    """RUN-WORK-CLOSED-LIMIT"""
    tenant = Tenant()
    work = start(bench, tenant)
    bench.settle(work)
    records = bench.status("work/1").records
    for _ in range(22):
        bench.settle(work, after=MINUTE)
    listed = bench.status("work/1")
    assert (listed.state, listed.attempt, listed.records) == ("retrying", 1, records)
    assert "per_minute must be at least 1, got 0, in the limit 'tenant'" in listed.reason
    tenant.rate = 5
    bench.settle(work, after=MINUTE)
    assert (tenant.done, bench.result("work/1")) == (["deliver"], Finished(None))


@pytest.mark.parametrize("stop", ["cancel", "withdraw"])
def test_a_job_at_a_limit_of_zero_can_be_stopped(bench, stop):
    work = as_job(bench, Tenant())
    bench.settle(work)
    assert getattr(work.handle(1), stop)()
    bench.settle(work)
    assert work.handle(1).result().cancelled


def test_a_workflow_at_a_limit_of_zero_can_be_cancelled(bench):
    work = as_workflow(bench, Tenant())
    bench.settle(work)
    bench.cancel("work/1")
    bench.settle(work)
    assert bench.result("work/1").cancelled


@pytest.mark.parametrize("rate", [0.5, -1, "0"])
def test_another_wrong_number_is_still_a_mistake(bench, rate):
    tenant = Tenant()
    work = as_job(bench, tenant)
    tenant.rate = rate
    with pytest.raises((TypeError, ValueError)):
        work.delay()
    bench.settle(work)
    assert bench.status("work/1").state == "failed"


def test_a_step_that_makes_such_a_limit_itself_fails(bench):
    tenant = Tenant()

    @workflow
    async def work(run: Run) -> None:
        await run.step("check", lambda: tenant.limit().name)

    bench.start("work/1")
    bench.settle(work)
    assert bench.status("work/1").state == "failed"
