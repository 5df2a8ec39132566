"""A worker with `queues=`."""

import asyncio
from datetime import timedelta
from signal import SIGTERM, getsignal

import pytest

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_core import Finished
from durable_core.contract import Start
from durable_core.errors import Misconfigured
from durable_flow.runtime import Run, Worker, WorkflowCache, result, serve, start
from durable_flow.runtime.events import PassEnded
from durable_flow.runtime.worker.supervision import Control

HOUR = timedelta(hours=1)


class Noting(MemoryDurable):
    """Notes the calls of all its views."""

    def __init__(self):
        super().__init__(clock=ManualClock())
        self.begins = []
        self.given_up = asyncio.Queue()

    async def begin(self, *arguments, **options):
        self.begins.append(self.scheduler.queue)
        return await super().begin(*arguments, **options)

    async def put_back(self, turn):
        await super().put_back(turn)
        self.given_up.put_nowait(turn.holder.workflow)

    async def hand_back(self, turn, again_in):
        await super().hand_back(turn, again_in)
        self.given_up.put_nowait(turn.holder.workflow)


class Office:
    """Mails are instant, and reports last until they are let go."""

    def __init__(self):
        self.store = Noting()
        self.began = asyncio.Queue()
        self.go = asyncio.Event()
        self.functions = [self.mail, self.report]

    async def mail(self, run: Run) -> None:
        self.began.put_nowait(run.workflow)

    async def report(self, run: Run) -> None:
        self.began.put_nowait(run.workflow)
        await run.step("wait", self.go.wait, returns=bool)

    async def add(self, name, queue, count=1):
        for number in range(count):
            await start(self.store, f"{name}/{queue}{number}", None, queue=queue)

    async def next(self, count):
        return [await self.began.get() for _ in range(count)]


@pytest.fixture
def office():
    return Office()


async def test_twin_without_queues_a_worker_serves_that_of_its_store(office):
    await office.add("mail", "default")
    await office.add("mail", "a")
    await Worker(office.store).settle(office.functions)
    assert await office.next(office.began.qsize()) == ["mail/default0"]


@pytest.mark.parametrize("queues", [["a", "b"], ["b"], ["default", "a", "a"]])
async def test_a_worker_serves_exactly_its_queues(office, queues):
    """RUN-QUEUES"""
    for queue in ("default", "a", "b"):
        await office.add("mail", queue)
    await Worker(office.store, queues=queues, limit=1).settle(office.functions)
    assert set(await office.next(office.began.qsize())) == {f"mail/{one}0" for one in queues}


async def test_slow_jobs_leave_the_other_queue_its_slots(office):
    """RUN-QUEUES-FAIR"""
    await office.add("report", "a", 10)
    await office.add("mail", "b", 20)
    async with Worker(office.store, queues=["a", "b"], limit=4).running(office.functions):
        mails = reports = 0
        while reports < 3:
            is_mail = (await office.began.get()).startswith("mail")
            mails, reports = mails + is_mail, reports + (not is_mail)
        assert mails == 20
        office.go.set()


async def test_queues_take_turns_at_one_slot(office):
    """RUN-QUEUES-FAIR"""
    for queue in "abc":
        await office.add("mail", queue, 3)
    async with Worker(office.store, queues=[*"abc"], limit=1).running(office.functions):
        assert [workflow[-2] for workflow in await office.next(9)] == [*"abc"] * 3
    assert office.store.given_up.empty()


async def test_a_full_worker_puts_a_turn_back_in_its_place(office):
    """RUN-QUEUES-FULL"""
    await office.add("report", "a")
    async with Worker(office.store, queues=["b", "a"], limit=1).running(office.functions):
        await office.next(1)
        await office.add("mail", "b", 2)
        assert await office.store.given_up.get() == "mail/b0"
        office.go.set()
        assert await office.next(2) == ["mail/b0", "mail/b1"]


async def test_a_burst_in_all_queues_divides_the_slots(office):
    queues = [*"abcd"]
    async with Worker(office.store, queues=queues, limit=12).running(office.functions):
        while min(map(office.store.begins.count, queues)) < 2:  # noqa: ASYNC110
            await asyncio.sleep(0)
        starts = [Start(f"report/{n}{queue}", queue=queue) for queue in queues for n in range(12)]
        await office.store.start_many(starts)
        assert sorted(workflow[-1] for workflow in await office.next(12)) == sorted(queues * 3)
        office.go.set()


async def test_idle_queues_add_no_calls_to_a_job(office):
    queues = [*"abcdefghijklmn"]
    await office.add("mail", "a", 100)
    async with Worker(office.store, queues=queues, limit=1).running(office.functions):
        await office.next(100)
    assert len(office.store.begins) <= 100 + 2 * len(queues)


async def test_an_allowance_counts_over_all_queues(office):
    worker = Worker(office.store, queues=["b", "a"], limit=10**9)
    await office.add("mail", "a")
    async with worker.running(office.functions):
        await office.next(1)
        Control(worker).allow(3)
        await office.add("report", "a", 2)
        await office.add("report", "b", 2)
        await office.next(3)
        assert len([one for one in Control(worker).workflows if "report" in one]) == 3
        office.go.set()
    assert office.began.empty()


async def test_a_worker_announces_itself_in_each_queue(office):
    """RUN-QUEUES"""
    await office.add("mail", "default")
    async with Worker(office.store, queues=["default", "b"], name="w").running(office.functions):
        await office.next(1)
    roster = [(one.worker, one.queue) for one in await office.store.roster()]
    assert roster == [("w", "b"), ("w", "default")]


async def test_a_cached_workflow_that_changes_its_queue_is_replayed_there(office):
    """RUN-QUEUES"""
    endings = asyncio.Queue()

    def observe(event):
        if isinstance(event, PassEnded):
            endings.put_nowait(event)

    async def order(run: Run) -> None:
        await run.awaiting("paid", bool)
        await run.child("thank", "mail/1", None, returns=None)

    store, cache = office.store, WorkflowCache(min_records=0)
    async with Worker(store, queues=["a", "b"], cache=cache, observer=observe).running([order]):
        await start(store, "order/1", None, queue="a")
        await endings.get()
        await store.checkpointer.supply("order/1", "paid", True)
        await store.in_queue("b").scheduler.make_due("order/1")
        await endings.get()
    assert (await store.locate("mail/1")).other_queue == "b"


async def test_serve_starts_workflows_in_its_first_queue(office, tmp_path):
    async with serve(f"sqlite:///{tmp_path}/a.db", office.mail, queues=["a", "b"]) as store:
        await start(store, "mail/1", None)
        await start(store, "mail/2", None, queue="b")
        for workflow in ("mail/1", "mail/2"):
            assert await result(store, workflow, wait=HOUR) == Finished(None)


def test_a_store_without_views_serves_only_its_own_queue(office):
    """RUN-QUEUES"""

    class Wrapper:
        def __getattr__(self, name):
            return getattr(office.store, name)

    with pytest.raises(Misconfigured, match=r"Wrapper.*QueueViews.*a worker for each queue"):
        Worker(Wrapper(), queues=["default", "b"])
    assert Worker(Wrapper(), queues=["default"]).queues == ["default"]


@pytest.mark.parametrize("queues", ["a,b", [], [""], [None], 2, {"a": 3, "b": 1}])
def test_wrong_queues_are_refused(office, queues):
    with pytest.raises((TypeError, ValueError), match="queue"):
        Worker(office.store, queues=queues)


async def test_it_handles_its_signals_when_it_reports_its_queues():
    """An observer may take the first event for readiness."""
    handlers = []

    def observe(_event):
        handlers.append(getsignal(SIGTERM))
        worker.drain()

    async def idle(_run):
        pass

    worker = Worker(MemoryDurable(), queues=["a", "b"], observer=observe)
    await worker.run({"idle": idle}, signals=[SIGTERM])
    assert handlers[0] is not getsignal(SIGTERM)
