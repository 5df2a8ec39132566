"""Start options, requests, long steps, children and schedules on each store, under real kills."""

import asyncio
import os
import signal
import subprocess
import sys
from contextlib import asynccontextmanager
from dataclasses import replace
from datetime import datetime, timedelta

import pytest

from conformance.scenarios.place import Place
from conformance.scenarios.rotation import on_store
from durable_core import Cancelled, Failed, Finished
from durable_flow.debounce import debounce
from durable_flow.runtime import (
    Again,
    Run,
    Worker,
    answer,
    ask,
    cancel,
    checkpoint,
    last_checkpoint,
    result,
    send,
    start,
    start_many,
    status,
    workflows,
)
from durable_flow.schedule import backfill, schedule, schedules

pytestmark = pytest.mark.slow

SECOND = timedelta(seconds=1)
PATIENCE = 120 * SECOND


class Workflows:
    """Each kills its worker once at a bad moment. A file remembers where that has happened."""

    def __init__(self, place):
        self.folder = place.at.folder

    async def die_once(self, name) -> None:
        mark = self.folder / f"killed {name}"
        if not mark.exists():
            mark.touch()
            os.kill(os.getpid(), signal.SIGKILL)

    async def note(self, line) -> None:
        with (self.folder / "log").open("a") as log:
            log.write(f"{line}\n")

    def lines(self, prefix):
        lines = (self.folder / "log").read_text().splitlines()
        return [line.removeprefix(prefix) for line in lines if line.startswith(prefix)]

    async def counter(self, run: Run):
        total = await run.input(int)
        (request,) = await run.receive("request", int, after=None, limit=1)
        await run.step("before", self.die_once, "before the reply")
        await run.reply(request, total + request.value)
        await run.step("after", self.die_once, "after the reply")
        return Again(total + request.value)

    async def actor(self, run: Run):
        edits = await debounce(run, "edits", int, quiet=SECOND / 20)
        await run.step("die", self.die_once, "actor")
        await run.each("note", self.note, [f"edit {edit.value}" for edit in edits])

    async def hang(self, name) -> None:
        await self.die_once(name)
        await self.note(f"hangs {name}")
        await asyncio.Event().wait()

    async def stuck(self, run: Run):
        await run.tag("tag", {"stage": "stuck"})
        try:
            await run.step("hang", self.hang, await run.input(str), cancellable=True)
        except Cancelled:
            await run.step("die", self.die_once, "in the cleanup")
            await run.step("undo", self.note, f"undone {run.workflow}")
            raise

    async def copy_rows(self) -> None:
        for row in range(last_checkpoint(int, 0), 10):
            await self.note(f"row {row}")
            await checkpoint(row + 1)
            if row == 4:
                await self.die_once("copy")

    async def copy(self, run: Run):
        await run.step("copy", self.copy_rows)

    async def square(self, run: Run):
        number = await run.input(int)
        if number == 30:
            await run.step("die", self.die_once, "child")
        return number**2

    async def squares(self, run: Run):
        return await run.children("item", "square", range(54), returns=int, at_once=6, queue="gpu")

    async def nightly(self, run: Run):
        due = await run.input(datetime)
        await run.step("begin", self.note, f"night +{due.year}")
        await run.sleep("work", SECOND / 5)
        await run.step("die", self.die_once, "schedule")
        await run.step("end", self.note, f"night -{due.year}")


async def work(place):
    flows = Workflows(place)
    names = ["counter", "actor", "stuck", "copy", "squares", "nightly"]
    gpu_place = replace(place, at=replace(place.at, queue="gpu"))
    async with place.open() as store, gpu_place.open() as gpu, asyncio.TaskGroup() as workers:
        workers.create_task(Worker(store).run({name: getattr(flows, name) for name in names}))
        workers.create_task(Worker(gpu).run({"square": flows.square}))


@asynccontextmanager
async def restarted_worker(place):
    """Yields the store, while a worker runs that is started again whenever it has died."""
    place = place.leased(SECOND)

    async def supervise():
        while True:
            worker = subprocess.Popen([sys.executable, "-m", __name__, place.words])  # noqa: ASYNC220
            try:
                while worker.poll() is None:  # noqa: ASYNC110
                    await asyncio.sleep(0.02)
                assert worker.returncode == -signal.SIGKILL
            finally:
                worker.kill()
                worker.wait()

    async with place.open() as store, asyncio.timeout(PATIENCE.seconds), asyncio.TaskGroup() as tg:
        supervisor = tg.create_task(supervise())
        yield store
        supervisor.cancel()
    assert list(place.at.folder.glob("killed *"))


async def until(is_done):
    while not await is_done():  # noqa: ASYNC110
        await asyncio.sleep(0.05)


@on_store("redis")
async def test_requests_and_actors(shared_place):
    """RUN-ASK, RUN-SEND-START, RUN-SEND-UNREAD, RUN-DEBOUNCE: each message counts once."""
    flows = Workflows(shared_place)
    async with restarted_worker(shared_place) as store:
        for once, total in ("a", 5), ("b", 10), ("a", 5):
            assert await ask(store, "counter/1", 5, once=once, start=0, timeout=PATIENCE) == total
        for number in range(60):
            await send(store, "actor/1", number, start=None)
            await asyncio.sleep(number % 8 / 100)  # some land while a run ends
            if number == 0:
                await result(store, "actor/1", wait=PATIENCE)
        assert await result(store, "actor/1", wait=PATIENCE) == Finished(None)
    assert sorted(map(int, flows.lines("edit "))) == list(range(60))


@on_store("sqlite")
async def test_deadlines_and_long_steps(shared_place):
    """RUN-START-DELAY, RUN-START-DEADLINE, RUN-STEP-CANCELLABLE, RUN-CHECKPOINT, RUN-TAG."""
    flows = Workflows(shared_place)
    async with restarted_worker(shared_place) as store:
        await start(store, "copy/1", delay=SECOND / 2)
        assert await result(store, "copy/1", wait=PATIENCE) == Finished(None)
        history = await store.checkpointer.history("copy/1")
        assert history["life:checkpoint:1:copy"].at - history["life:start"].at >= SECOND / 2
        assert flows.lines("row ") == list("0123456789")

        async def hangs():
            return flows.lines("hangs ")

        await start(store, "stuck/1", "one", tags={"customer": 7})
        await until(hangs)
        (found,) = await workflows(store, tags={"customer": 7, "stage": "stuck"})
        await cancel(store, found.workflow, "stop")
        assert await result(store, "stuck/1", wait=PATIENCE) == Failed("stop", cancelled=True)
        await start(store, "stuck/2", "one", deadline=3 * SECOND)
        overdue = Failed("its deadline has passed", cancelled=True)
        assert await result(store, "stuck/2", wait=PATIENCE) == overdue
    assert flows.lines("undone ") == ["stuck/1", "stuck/2"]


@on_store("postgres")
async def test_children_and_schedules(shared_place):
    """RUN-CHILDREN, RUN-CHILD-QUEUE, RUN-SCHEDULE-OVERLAP, RUN-SCHEDULE-BY-HAND."""
    flows = Workflows(shared_place)
    async with restarted_worker(shared_place) as store:
        await start(store, "squares/1")
        ended = await result(store, "squares/1", wait=PATIENCE)
        assert ended == Finished([number**2 for number in range(54)])
        await schedule(store, "nightly", "@yearly", overlap="skip")
        since = datetime.fromisoformat("2020-01-01T00:00:00+00:00")
        await backfill(store, "nightly", since, since.replace(year=2021))
        last = "nightly/2021-01-01T00:00:00+00:00"
        assert await result(store, last, wait=PATIENCE) == Finished(None)
        assert [one.name for one in await schedules(store)] == ["nightly"]
    assert flows.lines("night ") == ["+2020", "-2020", "+2021", "-2021"]


async def test_a_deadline_outlasts_again(shared_place):
    """RUN-START-DEADLINE: the store keeps the time of the start."""

    async def loop(run: Run):
        await run.sleep("pause", SECOND / 20)
        return Again(None)

    async with shared_place.open() as store, asyncio.TaskGroup() as tasks:
        await start(store, "loop", deadline=SECOND)
        working = tasks.create_task(Worker(store).run(loop))
        ended = await result(store, "loop", wait=PATIENCE)
        working.cancel()
    assert ended == Failed("its deadline has passed", cancelled=True)


async def test_replies_expire_like_finished_workflows(shared_place):
    """RUN-ASK: nothing of a request outlasts the retention period."""

    async def echo(run: Run):
        (request,) = await run.receive("request", int, after=None)
        await run.reply(request, request.value)

    place = replace(shared_place, at=replace(shared_place.at, retention=SECOND))
    async with place.open() as store, asyncio.timeout(PATIENCE.seconds), asyncio.TaskGroup() as tg:

        async def is_empty():
            return not await workflows(store)

        working = tg.create_task(Worker(store).run(echo))
        assert await ask(store, "echo", 1, start=None) == 1
        assert await workflows(store, prefix="durable:reply/")
        await until(is_empty)
        working.cancel()


async def test_an_urgent_workflow_stays_urgent(shared_place):
    """RUN-START-AHEAD: its answer and its child each wait for fewer than 100 of 1,000."""
    backlog = []
    waited_for = {}

    async def mark(name) -> None:
        waited_for[name] = len(backlog)

    async def other(run: Run):
        backlog.append(run.workflow)

    async def child(run: Run):
        await run.step("mark", mark, "child")

    async def urgent(run: Run):
        await run.awaiting("go", bool)
        await run.step("mark", mark, "answer")
        await run.child("child", "child/1", returns=object)
        await run.step("mark end", mark, "end")

    bodies = {"other": other, "child": child, "urgent": urgent}
    async with shared_place.open() as store, asyncio.TaskGroup() as tasks:
        await start(store, "urgent/1", ahead=timedelta(hours=1))
        await Worker(store).settle(bodies)
        assert (await status(store, "urgent/1")).state == "waiting"
        await start_many(store, {f"other/{number}": None for number in range(1_000)})
        await answer(store, "urgent/1", "go", True)
        working = tasks.create_task(Worker(store, limit=10).run(bodies))
        assert await result(store, "urgent/1", wait=PATIENCE) == Finished(None)
        working.cancel()
    assert waited_for["answer"] < 100
    assert waited_for["child"] - waited_for["answer"] < 100
    assert waited_for["end"] - waited_for["child"] < 100


if __name__ == "__main__":
    asyncio.run(work(Place.told(sys.argv[1])))
