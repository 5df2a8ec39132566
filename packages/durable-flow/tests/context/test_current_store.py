"""Where `current_store` works, and what it says elsewhere. The scenarios try it on every store."""

import asyncio
from contextlib import nullcontext
from contextvars import ContextVar
from datetime import timedelta

import pytest
import sqlalchemy as sa
from job_bench import Bench
from sqlalchemy.orm import sessionmaker

import durable_core
from durable_core import Finished
from durable_core.errors import Misconfigured
from durable_flow import workflow
from durable_flow.blocking import BlockingClient
from durable_flow.context import current_step
from durable_flow.jobs import eager
from durable_flow.runtime import Run, Worker
from durable_flow.runtime.execution import resume
from durable_flow.sqlalchemy import transactional
from durable_flow.store import current_store

MINUTE = timedelta(minutes=1)


def tenant() -> str:
    return current_step().context["tenant"]


@workflow
async def report(run: Run, month: int) -> str:
    await run.awaiting("approved", bool)
    return f"{month} of {await run.step('tenant', tenant)}"


def order_blocking() -> bool:
    current_store().start(report, 1, 3)
    current_store().signal(report, 1, "approved", True, once="a")
    return current_store().status(report, 1) is not None


async def order_async() -> bool:
    await report.start(current_store(), 1, 3)
    await report.signal(current_store(), 1, "approved", True, once="a")
    await report.result(current_store(), 1, wait=timedelta(milliseconds=1))
    return await report.status(current_store(), 1) is not None


def settle(url, *workflows):
    async def work():
        async with durable_core.open(url) as store:
            await Worker(store).settle(workflows)

    asyncio.run(work())


@pytest.mark.parametrize("mode", [nullcontext, eager])
@pytest.mark.parametrize("function", [order_blocking, order_async])
def test_a_job_starts_a_workflow_that_has_its_context(tmp_path, mode, function):
    url = f"sqlite:///{tmp_path}/db"
    with BlockingClient(url, carry=lambda: {"tenant": "acme"}) as client, mode():
        job = client.job(function, name="order")
        handle = job.delay()
        settle(url, job, report)
        assert handle.result() == Finished(True)
        assert client.result(report, 1) == Finished("3 of acme")


switched = ContextVar("switched", default=None)


def switch_blocking() -> None:
    store = current_store()
    switched.set({"tenant": "globex"})
    store.start(report, 1, 3)
    store.signal(report, 1, "approved", True)


async def switch_async() -> None:
    store = current_store()
    switched.set({"tenant": "globex"})
    await report.start(store, 1, 3)
    await report.signal(store, 1, "approved", True)


@pytest.mark.parametrize("mode", [nullcontext, eager])
@pytest.mark.parametrize("function", [switch_blocking, switch_async])
def test_a_job_without_a_context_calls_carry(tmp_path, mode, function):
    url = f"sqlite:///{tmp_path}/db"
    with BlockingClient(url, carry=switched.get) as client, mode():
        job = client.job(function, name="order")
        job.delay()
        settle(url, job, report)
        assert client.result(report, 1) == Finished("3 of globex")


def test_another_client_keeps_its_own_carry():
    bench, other = Bench(carry=switched.get), Bench(carry=lambda: {"tenant": "initech"})
    whose = other.declare(tenant)

    @bench.declare
    async def order() -> None:
        await switch_async()
        await whose.options(key=1).adelay()

    order.delay()
    bench.settle(order)
    other.settle(whose)
    assert whose.handle(1).result() == Finished("initech")


def test_on_failure_has_it_too(bench):
    def broken() -> None:
        raise OSError

    job = bench.declare(broken, on_failure=order_blocking)
    job.delay()
    bench.settle(job)
    assert bench.status(report, 1) is not None


def test_it_is_refused_outside_a_step(bench):
    @workflow
    async def careless(run: Run) -> None:
        current_store()

    with pytest.raises(Misconfigured, match="outside a step or a job"):
        current_store()
    bench.start(careless, 1)
    bench.settle(careless)
    assert "calls current_store() directly" in bench.result(careless, 1).reason


def test_its_client_is_refused_once_the_worker_has_stopped(bench):
    kept = []
    job = bench.declare(lambda: kept.append(current_store()), name="keep")
    job.delay()
    bench.settle(job)
    with pytest.raises(Misconfigured, match="where its worker does not run"):
        kept[0].start(report, 1, 3)


async def test_a_pass_without_a_store_says_so(bench):
    async def body(run):
        await run.step("order", order_async)

    checkpointer = bench.store().checkpointer
    holder = await checkpointer.claim("w", MINUTE, MINUTE)
    with pytest.raises(Misconfigured, match="only a checkpointer"):
        await resume(checkpointer, holder, body)


@pytest.mark.parametrize("is_joined", [True, False])
def test_a_transactional_step_on_sqlite_does_not_wait_for_itself(tmp_path, is_joined):
    url = f"sqlite:///{tmp_path}/db"

    @transactional(sessionmaker(sa.create_engine(url, poolclass=sa.NullPool)))
    def order(session) -> None:
        client = current_store()
        (client.joined(session) if is_joined else client).start(report, 1, 3)

    with BlockingClient(url) as client:
        job = client.job(order, name="order")
        handle = job.delay()
        settle(url, job)
        assert (client.status(report, 1) is not None) == is_joined
        ended = handle.result()
        assert ended == Finished(None) if is_joined else "joined" in ended.reason
