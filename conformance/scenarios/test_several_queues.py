"""One worker serves several queues, on every store."""

import asyncio
from collections import Counter
from datetime import timedelta
from enum import Enum, StrEnum

import pytest

from durable_core import Finished
from durable_flow import BlockingClient, current_store, workflow
from durable_flow.runtime import Run, Worker, result, start, status
from durable_flow.schedule import schedule

WAIT = timedelta(seconds=60)


async def where(run: Run) -> str:
    async def look() -> str:
        return current_store().scheduler.queue

    return await run.step("look", look)


async def parent(run: Run) -> str:
    await run.sleep("nap", timedelta(milliseconds=60))
    return await run.child("child", run.workflow.replace("parent", "where"), None, returns=str)


class Gate:
    """A workflow that keeps its slot until the gate opens."""

    def __init__(self):
        self.entered = asyncio.Queue()
        self.opened = asyncio.Event()

    async def hold(self, run: Run) -> None:
        async def wait() -> None:
            self.entered.put_nowait(run.workflow)
            await self.opened.wait()

        await run.step("wait", wait)


async def test_timers_and_children_stay_in_their_queue(durable):
    queues = [f"q{number}" for number in range(14)]
    async with Worker(durable, queues=queues, limit=3).running([parent, where]):
        for queue in queues:
            await start(durable, f"parent/{queue}", None, queue=queue)
        for queue in queues:
            assert await result(durable, f"parent/{queue}", wait=WAIT) == Finished(queue)


async def test_backlogs_divide_the_slots(durable):
    gate = Gate()
    for queue in "ab":
        for number in range(8):
            await start(durable, f"hold/{number}{queue}", None, queue=queue)
    async with Worker(durable, queues=["a", "idle", "b"], limit=6).running([gate.hold]):
        assert Counter([(await gate.entered.get())[-1] for _ in range(6)]) == {"a": 3, "b": 3}
        gate.opened.set()


async def test_a_full_worker_keeps_no_job_from_an_idle_one(durable, place):
    gate = Gate()
    async with Worker(durable, queues=["b", "a"], limit=1).running([gate.hold, where]):
        await start(durable, "hold/1", None, queue="a")
        await gate.entered.get()
        await start(durable, "where/1", None, queue="b")
        async with place.open() as other, Worker(other, queues=["b"]).running([where]):
            assert await result(other, "where/1", wait=WAIT) == Finished("b")
        gate.opened.set()


async def test_the_store_lists_a_worker_of_other_queues_once(durable):
    await Worker(durable, queues=["a", "b"], name="w").settle([where])
    assert [one.worker for one in await durable.workers()] == ["w"]
    assert [one.queue for one in await durable.queues() if one.asked] == ["a", "b"]


async def test_a_pause_stops_one_queue(durable):
    await durable.pause_queue("a")
    async with Worker(durable, queues=["a", "b"], limit=1).running([where]):
        for queue in "ab":
            await start(durable, f"where/{queue}", None, queue=queue)
        assert await result(durable, "where/b", wait=WAIT) == Finished("b")
        assert (await status(durable, "where/a")).state == "due"
        await durable.resume_queue("a")
        assert await result(durable, "where/a", wait=WAIT) == Finished("a")


async def test_a_shutdown_requeues_each_workflow_in_its_queue(durable):
    gate = Gate()
    async with Worker(durable, queues=["a", "b"], grace=timedelta(0)).running([gate.hold]):
        for queue in "ab":
            await start(durable, f"hold/{queue}", None, queue=queue)
            await gate.entered.get()
    for queue in "ab":
        (turn,) = await durable.in_queue(queue).begin(WAIT, WAIT, limit=2)
        assert (turn.holder.workflow, turn.delivery.attempt) == (f"hold/{queue}", 1)


@pytest.fixture(
    params=[
        StrEnum("Queue", "MAIL REPORTS"),
        Enum("Queue", {"MAIL": "mail", "REPORTS": "reports"}, type=str),
    ],
    ids=["StrEnum", "str-Enum"],
)
def names(request):
    return request.param


async def test_an_enum_names_the_queues_of_a_store(durable, names):
    await durable.pause_queue(names.MAIL)
    await start(durable.in_queue(names.MAIL), "where/mail", None)
    await start(durable, "where/reports", None, queue=names.REPORTS)
    await durable.resume_queue(names.MAIL)
    await Worker(durable, queues=list(names)).settle([where])
    for queue in ("mail", "reports"):
        assert await result(durable, f"where/{queue}") == Finished(queue)


async def test_an_enum_names_the_queue_of_a_child_and_of_a_schedule(durable, names):
    @workflow
    async def leaf(run: Run, number: int) -> str:
        return await where(run)

    async def root(run: Run) -> list[str]:
        one = await run.child("one", leaf, 1, 1, queue=names.MAIL)
        return [one, *await run.children("more", leaf, [2], queue=names.REPORTS)]

    await start(durable, "root/1", None)
    await schedule(durable, "where", "0 3 1 1 *", queue=names.MAIL)
    await Worker(durable, queues=[durable.scheduler.queue, *names]).settle([root, leaf])
    assert await result(durable, "root/1") == Finished(["mail", "reports"])
    assert (await status(durable, "schedule:where")).other_queue == "mail"


def test_an_enum_names_the_queue_of_a_client_and_of_a_job(tmp_path, names):
    def nothing() -> None:
        pass

    with BlockingClient(f"sqlite:///{tmp_path}/shop.db", queue=names.MAIL) as client:
        client.job(name="mail")(nothing).delay()
        client.job(name="report", queue=names.REPORTS)(nothing).delay()
        client.pause_queue(names.REPORTS)
        found = [(one.queue, one.due, one.paused) for one in client.queues()]
    assert found == [("mail", 1, False), ("reports", 1, True)]
