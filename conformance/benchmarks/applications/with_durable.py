"""Steps and starts of durable. Steps are timed inside their workflow, without its start and end."""

import asyncio
from uuid import uuid4

from sqlalchemy import Engine, orm

from conformance.benchmarks.applications.workload import add_credit, timed, timed_async
from durable_core import Finished, Store
from durable_flow import Workflow, workflow
from durable_flow.blocking import BlockingClient, BlockingRun
from durable_flow.runtime import Run, Worker, start
from durable_flow.sqlalchemy import transactional

_QUEUE = "idle"  # no worker serves it, so a start is all that is measured


async def _async_step() -> int:
    return 1


def _def_step() -> int:
    return 1


@workflow
async def async_steps(run: Run, count: int) -> float:
    return await timed_async(count, lambda number: run.step(f"step {number}", _async_step))


@workflow
async def def_steps(run: Run, count: int) -> float:
    return await timed_async(count, lambda number: run.step(f"step {number}", _def_step))


@workflow
def def_workflow(run: BlockingRun, count: int) -> float:
    return timed(count, lambda number: run.step(f"step {number}", _def_step))


def orm_workflow(engine: Engine) -> Workflow[int, float]:
    step = transactional(orm.sessionmaker(engine))(add_credit)

    @workflow
    def orm_steps(run: BlockingRun, count: int) -> float:
        return timed(count, lambda number: run.step(f"step {number}", step))

    return orm_steps


async def steps(store: Store, flow: Workflow[int, float], count: int) -> float:
    key = uuid4().hex
    await flow.start(store, key, count)
    await Worker(store).settle(flow)
    ended = await flow.result(store, key)
    if not isinstance(ended, Finished):
        raise RuntimeError(f"the workflow did not finish: {ended}")
    return ended.value


async def async_starts(store: Store, count: int) -> float:
    return await timed_async(count, lambda _: start(store, _new_id(), 1, queue=_QUEUE))


async def blocking_starts(client: BlockingClient, count: int) -> float:
    return await asyncio.to_thread(timed, count, lambda _: client.start(_new_id(), 1, queue=_QUEUE))


def _new_id() -> str:
    return f"order/{uuid4().hex}"
