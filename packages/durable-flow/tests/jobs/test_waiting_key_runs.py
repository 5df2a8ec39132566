"""Which run of a `waiting_key` a call gets, what a `cancel` covers, and what a waiter hears."""

import asyncio
from datetime import datetime, timedelta
from zoneinfo import ZoneInfo

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import Failed, Finished, GiveUp
from durable_flow.jobs._waiting_key import enqueue_or_join
from durable_flow.limit import Limit
from durable_flow.runtime import Run, Worker, cancel, result, send, tell, told
from durable_flow.waiting import result_of

MINUTE = timedelta(minutes=1)
HOUR = timedelta(hours=1)
ID = "index/waiting:7"


class Site:
    """A job whose runs do what the test has planned, and workflows that wait for it."""

    def __init__(self, bench, **options):
        self.bench = bench
        self.runs = []
        self.plan = {}
        self.job = bench.job(self.index, name="index", **options)

    async def index(self, text: str) -> str:
        self.runs.append(text)
        for action in self.plan.pop(text, ()):
            await action()
        if text.startswith("bad"):
            raise OSError(text)
        return text

    def call(self, text, **options):
        return lambda: enqueue_or_join(self.bench.store(), ID, {"text": text}, [], options)

    def delay(self, text, **options):
        return self.job.options(waiting_key=7, **options).delay(text)

    async def waiter(self, run: Run) -> str:
        ended = await result_of(run, "end", ID, str)
        return ended.value if isinstance(ended, Finished) else ended.reason.split()[-1]

    def wait(self, name):
        async def begin_waiting():
            store = self.bench.store("waiters")
            await store.arrive(f"waiter/{name}", "input", None)
            await Worker(store).settle({"waiter": self.waiter})

        return begin_waiting

    def heard_by(self, name):
        asyncio.run(Worker(self.bench.store("waiters")).settle({"waiter": self.waiter}))
        ended = self.bench.result(f"waiter/{name}")
        return ended and ended.value

    def settle(self, after=None):
        self.bench.settle(self.job, after=after)


@pytest.fixture
def site(bench):
    return Site(bench)


def before(monkeypatch, method, *actions):
    """Acts just before the store gets the first such call."""
    real = getattr(MemoryDurable, method)
    remaining = list(actions)

    async def late(store, *args, **options):
        while remaining:
            await remaining.pop(0)()
        return await real(store, *args, **options)

    monkeypatch.setattr(MemoryDurable, method, late)


async def cut_off(*_, **__):
    raise ConnectionError


@pytest.mark.parametrize(
    "limit", [None, Limit("a", at_once=5), (Limit("a", at_once=5), Limit("b", per_minute=9))]
)
def test_a_call_during_a_run_that_is_interrupted_gets_its_own(bench, limit):
    """RUN-JOB-WAITING-KEY"""
    site = Site(bench, limit=limit)

    async def interrupt():
        has_begun = asyncio.Event()

        async def hang():
            has_begun.set()
            await asyncio.Event().wait()

        site.plan["a"] = [site.call("b"), hang]
        async with Worker(bench.store(), grace=timedelta(0)).running([site.job]):
            await has_begun.wait()

    site.delay("a")
    asyncio.run(interrupt())
    site.settle(after=HOUR)
    assert site.runs == ["a", "a", "b"]


@pytest.mark.parametrize("position", [0, 1])
def test_calls_share_a_run_that_waits_for_any_of_its_limits(bench, position):
    """RUN-JOB-WAITING-KEY"""
    limits = [Limit("wide", at_once=5)]
    limits.insert(position, Limit("narrow", per_minute=1))
    site = Site(bench, limit=tuple(limits))
    site.job.delay("first")
    site.settle()
    site.plan["a"] = [site.call("d")]
    for text in "abc":
        site.delay(text)
        site.settle()
    for _ in range(3):
        site.settle(after=HOUR)
    assert site.runs == ["first", "a", "d"]


def test_a_run_that_fails_before_it_begins_uses_up_only_its_own_call(bench, site):
    """RUN-JOB-WAITING-KEY-FAILED"""
    asyncio.run(enqueue_or_join(bench.store(), ID, {"unknown": 1}, [], {}))
    handle = site.delay("b")
    for _ in range(30):
        site.settle(after=HOUR)
    assert (site.runs, handle.result()) == (["b"], Finished("b"))


@pytest.mark.parametrize("is_followed", [False, True])
def test_equal_calls_share_a_run_that_fails_before_it_begins(bench, site, is_followed):
    """RUN-JOB-WAITING-KEY-FAILED: else each would take all retries, and hold up a corrected one."""

    def count_failures():
        for _ in range(30):
            site.settle(after=HOUR)
        return len(asyncio.run(bench.store().workflows(prefix="index:on_failure/")))

    def call_wrongly():
        asyncio.run(enqueue_or_join(bench.store(), ID, {"unknown": 1}, [], {}))

    for _ in range(3):
        call_wrongly()
    if is_followed:
        site.delay("b")
    assert (count_failures(), site.runs) == (1, ["b"] if is_followed else [])
    call_wrongly()
    assert count_failures() == 2


def test_each_cancel_covers_the_calls_before_it(site, caplog):
    for text in "abc":
        assert site.delay(text, delay=HOUR).cancel(text)
    handle = site.delay("d")
    site.settle()
    assert (site.runs, handle.result(), caplog.text) == (["d"], Finished("d"), "")


def test_a_run_that_is_cancelled_as_it_gets_its_slot_does_not_begin(bench, monkeypatch):
    site = Site(bench, limit=Limit("a", at_once=1))
    handle = site.delay("a")
    before(monkeypatch, "acquire", lambda: cancel(bench.store(), ID), site.call("b"))
    site.settle()
    assert (site.runs, handle.result()) == (["b"], Finished("b"))


def test_a_call_that_is_cancelled_behind_a_run_does_not_get_its_result(bench, site):
    """RUN-JOB-WAITING-KEY-RESULT"""
    handle = site.delay("a")
    site.plan["a"] = [site.call("b"), site.wait(1), lambda: asyncio.to_thread(handle.cancel, "off")]
    site.settle()
    assert (site.runs, site.heard_by(1)) == (["a"], "off")
    assert handle.result() == Failed("off", cancelled=True)


@pytest.mark.parametrize("first", ["a", "bad a"])
@pytest.mark.parametrize("second", ["b", "bad b"])
def test_each_waiter_hears_of_its_own_run_while_calls_keep_coming(site, first, second):
    """RUN-JOB-WAITING-KEY-RESULT"""
    site.delay(first)
    site.plan[first] = [site.wait(1), site.call(second), site.wait(2)]
    site.plan[second] = [site.call("c", delay=HOUR), site.wait(3)]
    site.settle()
    assert [site.heard_by(name) for name in (1, 2, 3)] == ["a", "b", None]
    site.settle(after=2 * HOUR)
    assert site.heard_by(3) == "c"


def test_a_failure_that_another_run_follows_is_reported_once(bench, caplog):
    failed = []
    site = Site(bench, on_failure=lambda text: failed.append(text))
    site.plan["bad a"] = [site.call("b")]
    site.delay("bad a")
    site.settle()
    site.delay("bad c")
    site.settle()
    site.delay("d")
    site.settle(after=HOUR)
    errors = [record for record in caplog.records if record.levelname == "ERROR"]
    assert (failed, len(errors)) == (["bad a", "bad c"], 2)


def test_on_failure_is_called_if_the_job_is_cancelled_just_after_its_failure(bench):
    failed = []
    site = Site(bench, on_failure=lambda text: failed.append(text))
    handle = site.delay("bad a")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("durable_flow.jobs._worker.link.JobLink._make_due", cut_off)
        site.settle()
    handle.cancel()
    site.settle()
    site.settle(after=HOUR)
    assert (failed, handle.result().cancelled) == (["bad a"], True)


def test_a_failure_just_after_a_call_is_no_end_for_that_call(bench, site, monkeypatch):
    """RUN-JOB-WAITING-KEY-RESULT: the store has the failure until the handler revives the job."""
    handle = site.delay("bad a")
    site.plan["bad a"] = [site.wait(1)]
    before(monkeypatch, "fail", site.call("b"), site.wait(2))
    with monkeypatch.context() as patch:
        patch.setattr(MemoryDurable, "revive", cut_off)
        site.settle()
    asyncio.run(site.wait(3)())
    assert (handle.status().state, site.job.handle(ID).result()) == ("failed", None)
    assert [site.heard_by(2), site.heard_by(3)] == [None, None]
    site.settle(after=HOUR)
    assert [site.heard_by(name) for name in (1, 2, 3)] == ["a", "b", "b"]


def test_the_failure_of_a_plain_workflow_with_such_an_id_is_its_end(bench, site):
    async def index(run: Run) -> None:
        raise GiveUp("closed")

    async def fail():
        store = bench.store()
        for text in "ab":
            await send(store, ID, text, start=None)
        await Worker(store).settle({"index": index})
        await site.wait(1)()
        return await result(store, ID, object)

    assert (asyncio.run(fail()), site.heard_by(1)) == (Failed("closed"), "closed")


def test_a_job_that_start_has_given_such_an_id_stays_failed(bench, site):
    """Its calls cannot replace the failed run, so they must not revive it again and again."""
    asyncio.run(site.job.start(bench.store(), "waiting:7", {"text": "bad a"}))
    site.delay("b")
    handle = site.delay("c")

    async def cancel_a_repetition():
        site.plan["bad a"] = [lambda: cancel(bench.store(), ID)]

    site.plan["bad a"] = [cancel_a_repetition]
    site.settle()
    site.settle(after=HOUR)
    assert (site.runs, handle.result().cancelled) == (["bad a"], False)


def test_a_waiter_whose_notice_is_lost_waits_for_the_next_run(bench, site, monkeypatch):
    site.delay("a")
    site.plan["a"] = [site.wait(1)]
    with monkeypatch.context() as patch:
        patch.setattr("durable_flow.runtime._operations.waiters.send_to_engine", cut_off)
        site.settle()
    site.delay("b")
    site.plan["b"] = [site.call("c", delay=HOUR)]
    bench.clock.advance(2 * MINUTE)
    assert site.heard_by(1) is None
    site.settle()
    assert site.heard_by(1) == "b"


@pytest.mark.parametrize("text", ["a", "bad a"])
def test_a_handle_has_the_end_of_its_run_while_the_next_one_waits(site, text):
    """RUN-JOB-WAITING-KEY-RESULT"""
    later = []

    async def call_again():
        later.append(await site.job.options(waiting_key=7, delay=HOUR).adelay("b"))

    site.plan[text] = [call_again]
    handle = site.delay(text)
    site.settle()
    ended = handle.result()
    assert ended == Finished("a") if text == "a" else ended.reason.endswith("OSError: bad a")
    assert later[0].result() is site.job.handle(ID).result() is None


def test_result_waits_for_the_calls_so_far_and_keeps_declared_types(bench):
    """RUN-JOB-WAITING-KEY-RESULT"""
    noon = datetime(2027, 1, 1, 12, tzinfo=ZoneInfo("Europe/Berlin"))

    @bench.declare
    def index() -> datetime:
        index.options(waiting_key=7, delay=HOUR).delay()
        return noon

    async def wait():
        store = bench.store()
        waiting = asyncio.create_task(result(store, ID, datetime, wait=MINUTE))
        await Worker(store).settle([index])
        for _ in range(100):  # so that it looks again, and at last gives up
            bench.clock.advance(timedelta(seconds=1))
            await asyncio.sleep(0)
        return await waiting

    handle = index.options(waiting_key=7).delay()
    ends = [asyncio.run(wait()), handle.result()]
    assert [(one.value, one.value.tzinfo) for one in ends] == [(noon, noon.tzinfo)] * 2


def test_a_stream_is_followed_through_all_runs(bench):
    @bench.declare
    def index(number: int) -> None:
        if number == 1:
            index.options(waiting_key=7, delay=HOUR).delay(2)
        tell(number)

    async def follow():
        async def read():
            return [entry.value async for entry in told(store, ID)]

        store = bench.store()
        reading = asyncio.create_task(read())
        for _ in range(2):
            await Worker(store).settle([index])
            bench.clock.advance(2 * HOUR)
            for _ in range(20):
                await asyncio.sleep(0)
        return await reading

    index.options(waiting_key=7).delay(1)
    assert asyncio.run(follow()) == [1, 2]
