"""`result_of` for a job, and `last_told` on its handle."""

import asyncio
from dataclasses import dataclass

import pytest

from durable_core import Finished, NotEncodable, NotParsed, Retry
from durable_flow import workflow
from durable_flow.runtime import Run, Worker, tell
from durable_flow.waiting import result_of


@dataclass
class Progress:
    done: int


@pytest.mark.parametrize("by", ["key", "id", "id and type"])
@pytest.mark.parametrize("is_storable", [True, False])
def test_a_job_in_another_queue_ends_as_its_handle_says(bench, by, is_storable):
    @bench.declare(queue="jobs")
    def count() -> Progress:
        return Progress(3) if is_storable else object()

    handle = count.delay()
    given = {"key": (count, handle.key), "id": (count, handle.id)}.get(by, (handle.id, Progress))

    @workflow
    async def waiter(run: Run) -> str:
        try:
            return repr(await result_of(run, "end", *given))
        except NotEncodable as refused:
            return str(refused)

    bench.start(waiter, 1)
    bench.settle(waiter)
    bench.settle(count, queue="jobs")
    bench.settle(waiter)
    if is_storable:
        expected = repr(handle.result())
    else:
        with pytest.raises(NotEncodable) as refused:
            handle.result()
        expected = str(refused.value)
    assert bench.result(waiter, 1) == Finished(expected)


def test_a_waiter_is_no_call_of_a_job_with_a_waiting_key(bench):
    """It neither revives the failed job, nor keeps the next call from beginning a run."""
    runs = []

    @bench.declare(retry=Retry(attempts=1))
    async def index(number: int) -> None:
        runs.append(number)
        if number == 1:
            await Worker(bench.store("other")).settle(waiter)
            raise LookupError

    @workflow
    async def waiter(run: Run) -> str:
        return type(await result_of(run, "end", index, handle.key)).__name__

    handle = index.options(waiting_key=1).delay(1)
    bench.start(waiter, 1, queue="other")
    bench.settle(index)
    bench.settle(waiter, queue="other")
    assert (bench.result(waiter, 1), handle.status().state) == (Finished("Failed"), "failed")
    index.options(waiting_key=1).delay(2)
    bench.settle(index)
    assert runs == [1, 2]


@pytest.mark.parametrize("is_async", [False, True])
def test_a_handle_has_the_last_progress(either, is_async):
    def work(count: int) -> None:
        progress = Progress(0)
        for progress.done in range(count):
            tell(progress)
        progress.done = -1

    async def work_async(count: int) -> None:
        await asyncio.sleep(0)
        work(count)

    job = either.declare(work_async if is_async else work)
    handle, silent = job.delay(3), job.delay(0)
    either.settle(job)
    assert handle.last_told(Progress).value == Progress(2)
    assert (handle.last_told().value, handle.last_told().step) == ({"done": 2}, "run")
    assert silent.last_told() is job.handle("unknown").last_told() is None
    with pytest.raises(NotParsed):
        handle.last_told(str)


def test_the_blocking_client_takes_a_workflow_or_an_id(bench):
    @workflow
    async def order(run: Run) -> None:
        await run.tell("state", Progress(1))
        await run.tell("log", "a line")

    bench.start(order, 1)
    bench.settle(order)
    assert bench.last_told(order, 1).value == bench.last_told("order/1").value == "a line"
    assert bench.last_told(order, 1, Progress, step="state").value == Progress(1)
    assert bench.last_told("order/1", Progress, step="state").value == Progress(1)
