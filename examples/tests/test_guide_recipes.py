"""The recipes for long and large work, under a crash, `cancel`, a retry and a fork."""

import asyncio
import inspect
import re
import sys
from collections import Counter
from contextlib import suppress
from datetime import timedelta
from functools import partial

import pytest

from conformance.scenarios.programs.virtual_time import VirtualClock, virtual_time
from durable_conformance.memory import Memory, MemoryDurable
from durable_core import Finished, Retry
from durable_flow import BlockingClient, workflow
from durable_flow.fork import fork
from durable_flow.runtime import Run, Worker, cancel, result, revive
from examples.tests.pages import GUIDE, Page

ONCE = Retry(attempts=1)


class Bench:
    """Runs a recipe on the workers of two queues. Its steps report each task to `do`."""

    def __init__(self, clock, client):
        self.clock, self.client, self.memory = clock, client, Memory(clock)
        self.store = MemoryDurable(memory=self.memory)
        self.done, self.on_gpu = [], []
        self.faults = {}  # by task: what happens once, before it takes effect
        self.queue = self.worker_store = self.working = None

    def page(self, name):
        return Page(name, retry=ONCE)

    async def do(self, task: str, *_: object) -> None:
        if task in self.faults:
            await self.faults.pop(task)()
        self.done.append(task)
        if self.queue == "gpu":
            self.on_gpu.append(task)

    async def fail(self, *_, **__):
        raise ConnectionError("it is down")

    async def crash(self):
        store = self.worker_store
        for part in (store, store.checkpointer, store.scheduler):
            for name, _ in inspect.getmembers(type(part), inspect.iscoroutinefunction):
                if not name.startswith("_"):
                    setattr(part, name, self.fail)
        self.working.cancel()
        await asyncio.Event().wait()

    async def start(self, root, value, *others):
        self.root, self.workflows, self.id = root, [root, *others], root.id(1)
        await root.start(self.store, 1, value)

    async def settle(self, key=1):
        for options in 4 * [{}, {"queue": "gpu"}]:
            self.queue = options.get("queue")
            self.worker_store = MemoryDurable(memory=self.memory, **options)
            self.working = asyncio.create_task(Worker(self.worker_store).settle(self.workflows))
            with suppress(asyncio.CancelledError):
                await self.working
            self.clock.advance(timedelta(minutes=5))
        return await result(self.store, self.root.id(key))


@pytest.fixture
def bench(clock, store):
    return Bench(clock, BlockingClient(store))


async def dag(bench):
    page = bench.page("children")
    page["process"] = bench.do
    await bench.start(page["meeting"], "monday", page["stage"])


async def other_queue(bench):
    page = bench.page("children")
    page["process"] = bench.do
    await bench.start(page["podcast"], "monday", page["mix"])


async def job_on_other_queue(bench):
    @bench.client.job(name="mix", retry=ONCE)
    async def mix(recording: str) -> None:
        await bench.do("mix")

    @workflow
    async def podcast(run: Run, recording: str) -> None:
        key = run.idempotency_key("mix")
        await run.child("mix", mix.workflow, key, {"recording": recording}, queue="gpu")
        await run.step("publish", bench.do, "publish")

    await bench.start(podcast, "monday", mix.workflow)


async def heartbeats(bench):
    page = bench.page("steps")
    page["copy_page"] = bench.do
    await bench.start(page["mirror"], 4)


async def batch(bench, months=range(12)):
    @bench.client.job(name="export", retry=ONCE)
    async def export(month: int) -> None:
        await bench.do(month)

    blocks = re.findall(r"```python\n(.*?)```", (GUIDE / "rate-limits.md").read_text(), re.DOTALL)
    page = {"__name__": "jobs", "export": export}
    exec(next(block for block in blocks if "def export_all" in block), page)
    await bench.start(page["export_all"], [{"month": one} for one in months], export.workflow)


class Bucket(dict):
    def put_object(self, **request):
        self[request["Key"]] = request["Body"]


async def large_value(bench):
    """Each attempt renders another text, and the first upload arrives again after the review."""
    upload_value, bucket, texts = Page("steps")["upload_value"], Bucket(), []

    async def render(owner: str) -> str:
        texts.append(f"draft {len(texts)}".encode())
        key = upload_value(bucket, owner, texts[-1])
        await bench.do("render")
        return key

    async def read(task: str, key: str) -> None:
        assert bucket[key] == texts[-1]
        upload_value(bucket, bench.id, texts[0])
        await bench.do(task)

    @workflow
    async def contract(run: Run, _: None) -> None:
        key = await run.step("render", render, run.workflow, retry=ONCE)
        for task in ("review", "send"):
            await run.step(task, read, task, key, retry=ONCE)

    await bench.start(contract, None)


# For each recipe: its tasks, those that meet a fault, the call of a fork, and what that repeats.
STAGES = ["mix", "waveform", "transcribe", "title", "summary", "publish"]
RECIPES = {
    dag: (STAGES, ["mix", "title"], "publish", ["publish"]),
    other_queue: (["mix", "publish"], ["mix"], "mix", ["mix", "publish"]),
    job_on_other_queue: (["mix", "publish"], ["mix"], "publish", ["publish"]),
    heartbeats: (range(4), [2], "copy", range(4)),
    batch: (range(12), [1, 3], "export 0", range(12)),
    large_value: (["render", "review", "send"], ["render"], "send", ["send"]),
}


@pytest.mark.parametrize("recipe", RECIPES)
def test_after_a_crash_each_task_is_done(bench, recipe):
    tasks, faulty, _, _ = RECIPES[recipe]
    bench.faults = {faulty[0]: bench.crash}
    with virtual_time(1) as runner:  # the dead worker retries its writes for a while
        runner.run(recipe(bench))
        assert runner.run(bench.settle()) == Finished(None)
    assert not bench.faults
    assert set(bench.done) == set(tasks)
    assert bench.on_gpu == (["mix"] if "queue" in recipe.__name__ else [])


@pytest.mark.parametrize("recipe", RECIPES)
async def test_one_retry_runs_only_what_is_left(bench, recipe):
    tasks, faulty, _, _ = RECIPES[recipe]
    bench.faults = dict.fromkeys(faulty, bench.fail)
    await recipe(bench)
    assert "it is down" in (await bench.settle()).reason
    await revive(bench.store, bench.id)
    assert await bench.settle() == Finished(None)
    assert Counter(bench.done) == Counter(tasks)


@pytest.mark.parametrize("recipe", RECIPES)
async def test_a_cancel_during_a_task_skips_the_last_and_leaves_no_child(bench, recipe):
    async def cancel_and_fail():
        await cancel(bench.store, bench.id)
        await bench.fail()

    tasks, faulty, _, _ = RECIPES[recipe]
    bench.faults = {faulty[0]: cancel_and_fail}
    await recipe(bench)
    assert (await bench.settle()).cancelled
    assert tasks[-1] not in bench.done
    assert {one.state for one in await bench.store.workflows()} == {"finished"}


@pytest.mark.parametrize("recipe", RECIPES)
async def test_a_fork_repeats_the_tasks_from_its_call_on(bench, recipe):
    _, _, call, repeated = RECIPES[recipe]
    await recipe(bench)
    assert await bench.settle() == Finished(None)
    bench.done.clear()
    await fork(bench.store, bench.id, bench.root.id(2), before=call)
    assert await bench.settle(2) == Finished(None)
    assert Counter(bench.done) == Counter(repeated)


async def test_the_independent_tasks_of_a_dag_finish_before_it_fails(bench):
    bench.faults = dict.fromkeys(["mix", "title"], bench.fail)
    await dag(bench)
    await bench.settle()
    assert bench.done == ["transcribe", "summary"]


async def test_a_graph_that_does_not_nest_needs_one_retry_as_steps(bench):
    @workflow
    async def graph(run: Run, needs: dict[str, str]) -> None:
        async def node(name):
            await asyncio.gather(*(tasks[earlier] for earlier in needs[name]))
            await run.step(name, bench.do, name, retry=ONCE)

        tasks = {name: asyncio.create_task(node(name)) for name in needs}
        await asyncio.gather(*tasks.values())

    bench.faults = {"a": bench.fail}
    await bench.start(graph, {"a": "", "b": "", "c": "ab", "d": "b"})
    assert "it is down" in (await bench.settle()).reason
    await revive(bench.store, bench.id)
    assert await bench.settle() == Finished(None)
    assert sorted(bench.done) == list("abcd")


async def test_a_batch_does_not_hold_up_a_later_job(bench):
    await batch(bench, range(40))
    bench.faults = {0: partial(bench.workflows[1].start, bench.store, "other", {"month": -1})}
    await Worker(bench.store, limit=2).settle(bench.workflows)
    assert len(bench.done) == 41
    assert bench.done.index(-1) <= 10


async def test_one_call_that_does_not_fit_stops_the_whole_batch(bench):
    await batch(bench, [*range(8), "May"])
    assert "month" in (await bench.settle()).reason
    assert bench.done == []


@pytest.mark.slow
@pytest.mark.parametrize("is_cancelled", [False, True])
def test_a_copy_with_heartbeats_outlasts_the_budget_until_it_is_cancelled(is_cancelled):
    page, copied = Page("steps"), []

    async def play():
        store = MemoryDurable(memory=Memory(VirtualClock()))

        async def copy_page(number):
            copied.append(number)
            if is_cancelled and number == 10:
                await cancel(store, "mirror/1")
            await asyncio.sleep(25)

        page["copy_page"] = copy_page
        await page["mirror"].start(store, 1, 15)
        async with Worker(store, budget=timedelta(minutes=2)).running(page["mirror"]):
            return await result(store, "mirror/1", wait=timedelta(hours=1))

    with virtual_time(1) as runner:
        ended = runner.run(play())
    assert ended.cancelled if is_cancelled else ended == Finished(None)
    assert copied == list(range(11 if is_cancelled else 15))


async def cancelled_request() -> str:
    raise asyncio.CancelledError


async def exiting() -> None:
    sys.exit(2)


@pytest.mark.parametrize("function", [exiting, cancelled_request])
async def test_the_error_says_that_retry_does_not_count_an_exit(durable, function):
    @workflow
    async def report(run: Run) -> None:
        await run.step("call", function, retry=ONCE)

    await report.start(durable, 1)
    await Worker(durable, retry=ONCE).settle(report)
    assert "retry= does not count" in (await report.result(durable, 1)).reason
