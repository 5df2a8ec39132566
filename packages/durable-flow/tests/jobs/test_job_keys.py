"""A `key` whose job has ended badly, and `waiting_key`."""

import asyncio
from contextlib import suppress
from datetime import datetime, timedelta
from pathlib import Path
from uuid import RFC_4122, UUID
from zoneinfo import ZoneInfo

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import Failed, Finished, Retry
from durable_core.errors import Misconfigured
from durable_flow.jobs import current_job
from durable_flow.jobs._records.ids import new_key
from durable_flow.limit import Limit
from durable_flow.runtime import Worker

MINUTE = timedelta(minutes=1)
HOUR = timedelta(hours=1)


def invert(number):
    return 1 / number


def test_the_key_of_a_failed_job_is_not_dropped_in_silence(either, caplog):
    job = either.declare(invert).options(key=1)
    with suppress(ZeroDivisionError):
        assert job.delay(0).enqueued
    either.settle(job.workflow)
    assert not job.delay(0).enqueued
    assert "invert/1 is not enqueued" in caplog.text
    assert "client.revive(handle.id)" in caplog.text


@pytest.mark.parametrize("has_ended", [False, True])
def test_the_key_of_a_cancelled_job_is_not_dropped_in_silence(bench, caplog, has_ended):
    job = bench.declare(invert).options(key=1, delay=HOUR)
    job.delay(1).cancel()
    if has_ended:
        bench.settle(job.workflow)
    handle = job.delay(1)
    assert not handle.enqueued
    assert "client.delete(handle.id)" in caplog.text
    bench.delete(handle.id)
    assert job.delay(1).enqueued


def test_a_repeat_of_a_healthy_job_logs_nothing(bench, caplog):
    job = bench.declare(invert).options(key=1)
    assert [job.delay(1).enqueued, job.delay(number=1).enqueued] == [True, True]
    bench.settle(job.workflow)
    assert (job.delay(1).enqueued, caplog.text) == (False, "")


def test_a_new_key_costs_no_other_call(bench, monkeypatch):
    for name in ("arrive", "result"):
        monkeypatch.setattr(MemoryDurable, name, None)
    assert bench.declare(invert).options(key=1).delay(1).enqueued


class Indexer:
    """A job that notes its runs, and does during each what the test has planned."""

    def __init__(self, bench, **options):
        self.runs = []
        self.plan = {}
        self.job = bench.job(self._index, name="index", **options)

    def _index(self, text):
        self.runs.append(text)
        for action in self.plan.pop(text, ()):
            if isinstance(action, Exception):
                raise action
            self.delay(action)
        return text

    def delay(self, text, **options):
        return self.job.options(waiting_key=7, **options).delay(text)


@pytest.fixture
def indexer(bench):
    return lambda **options: Indexer(bench, **options)


def test_a_call_joins_the_job_that_waits(bench, indexer, caplog):
    """RUN-JOB-WAITING-KEY"""
    index = indexer()
    handles = [index.delay(text) for text in "abc"]
    bench.settle(index.job)
    assert index.runs == ["a"]
    assert [handle.result() for handle in handles] == [Finished("a")] * 3
    assert caplog.text == ""


def test_a_key_is_free_again_once_its_job_has_begun(either, indexer, caplog):
    """RUN-JOB-WAITING-KEY"""
    index = indexer()
    index.plan["a"] = ["b", "c"]
    index.delay("a")
    either.settle(index.job)
    assert index.runs == ["a", "b"]
    handle = index.delay("d")
    either.settle(index.job)
    assert (index.runs, handle.result(), caplog.text) == (["a", "b", "d"], Finished("d"), "")


def test_it_is_not_the_key_of_the_same_value(either, indexer):
    index = indexer()
    once = index.job.options(key=7).delay("once")
    either.settle(index.job)
    index.delay("a")
    either.settle(index.job)
    assert (index.runs, once.result()) == (["once", "a"], Finished("once"))


def test_a_call_after_a_failure_runs_with_its_own_arguments(either, indexer):
    """RUN-JOB-WAITING-KEY-FAILED"""
    failed = []
    index = indexer(on_failure=lambda text: failed.append(text))
    for text in "ab":
        index.plan[text] = [OSError()]
    for text in "abc":
        with suppress(OSError):
            handle = index.delay(text)
        either.settle(index.job)
    assert (index.runs, failed, handle.result()) == (["a", "b", "c"], ["a", "b"], Finished("c"))


def test_a_call_during_a_run_that_fails_is_not_lost(either, indexer):
    """RUN-JOB-WAITING-KEY-FAILED"""
    index = indexer(retry=Retry(attempts=2))
    index.plan["a"] = ["b", OSError()]
    with suppress(OSError):
        index.delay("a")
    either.settle(index.job)
    either.settle(index.job, after=HOUR)
    assert index.runs == ["a", "a", "b"]

    index = indexer()
    index.plan["c"] = ["d", OSError()]
    with suppress(OSError):
        index.delay("c")
    either.settle(index.job)
    assert index.runs == ["c", "d"]


@pytest.mark.parametrize("method", ["fail", "arrive"])
def test_that_call_survives_a_worker_that_is_cut_off(bench, indexer, monkeypatch, method):
    async def refuse(*_, **__):
        raise Misconfigured("cut off")

    index = indexer()
    index.plan["a"] = ["b", OSError()]
    index.delay("a")
    with monkeypatch.context() as patch:
        patch.setattr(MemoryDurable, method, refuse)
        bench.settle(index.job)
        bench.settle(index.job, after=HOUR)
    for _ in range(3):
        bench.settle(index.job, after=HOUR)
    assert index.runs == ["a", "b"]


@pytest.mark.parametrize("method", ["start_many", "fail"])
def test_on_failure_survives_a_worker_that_is_cut_off_before_the_next_run(bench, indexer, method):
    async def refuse(*_, **__):
        raise Misconfigured("cut off")

    async def work():
        store = bench.store()
        store.__class__ = type("CutOff", (MemoryDurable,), {method: refuse})
        await Worker(store).settle([index.job])

    failed = []
    index = indexer(on_failure=lambda text: failed.append(text))
    index.plan["a"] = ["b", OSError()]
    index.plan["b"] = [OSError()]
    index.delay("a")
    asyncio.run(work())
    for _ in range(3):
        bench.settle(index.job, after=HOUR)
    assert (index.runs, sorted(failed)) == (["a", "b"], ["a", "b"])


def test_a_call_after_a_failure_survives_a_worker_that_dies_at_once(bench, indexer):
    """RUN-JOB-WAITING-KEY-FAILED"""
    failed = []
    index = indexer(on_failure=lambda text: failed.append(text))
    index.plan["a"] = [OSError()]
    index.delay("a")
    bench.settle(index.job)
    handle = index.delay("b")
    (turn,) = asyncio.run(bench.store().begin(timedelta(0), MINUTE))
    assert turn.delivery.workflow == handle.id
    for _ in range(2):
        bench.settle(index.job, after=HOUR)
    assert (index.runs, failed, handle.result()) == (["a", "b"], ["a"], Finished("b"))


def test_the_next_run_gets_declared_types_and_time_zones(bench):
    seen = []
    berlin = ZoneInfo("Europe/Berlin")

    @bench.declare(on_failure=lambda when, path: seen.append((when.tzinfo, path)))
    def job(when: datetime, path: Path):
        seen.append((when.tzinfo, path))
        if len(seen) < 4:
            job.options(waiting_key=1).delay(when, path)
        if len(seen) == 2:
            raise OSError

    job.options(waiting_key=1).delay(datetime(2027, 1, 1, tzinfo=berlin), Path("a"))
    bench.settle(job)
    assert len(seen) >= 4
    assert set(seen) == {(berlin, Path("a"))}


def test_a_failed_run_stays_failed_and_can_be_revived(bench, indexer):
    index = indexer()
    index.plan["a"] = [OSError()]
    handle = index.delay("a")
    index.delay("joined")
    bench.settle(index.job)
    assert isinstance(handle.result(), Failed)
    bench.revive(handle.id)
    bench.settle(index.job)
    assert (index.runs, handle.result()) == (["a", "a"], Finished("a"))


def test_calls_join_during_the_delay_of_each_run(bench, indexer):
    index = indexer(delay=HOUR)
    index.plan["a"] = ["c"]
    index.delay("a")
    bench.settle(index.job, after=30 * MINUTE)
    index.delay("b")
    bench.settle(index.job)
    assert index.runs == []
    bench.settle(index.job, after=31 * MINUTE)
    index.delay("d")
    bench.settle(index.job, after=59 * MINUTE)
    assert index.runs == ["a"]
    bench.settle(index.job, after=2 * MINUTE)
    bench.settle(index.job, after=2 * HOUR)
    assert index.runs == ["a", "c"]


def test_calls_join_a_job_that_waits_for_its_limit(bench, indexer):
    index = indexer(limit=Limit("index", per_minute=1))
    index.job.delay("first")
    bench.settle(index.job)
    for text in "abc":
        index.delay(text)
        bench.settle(index.job)
    for _ in range(3):
        bench.settle(index.job, after=HOUR)
    assert index.runs == ["first", "a"]


def test_a_cancellation_drops_only_the_calls_before_it(bench, indexer):
    ends = []
    index = indexer(on_failure=lambda failed, text: ends.append((text, failed.cancelled)))
    index.delay("a", delay=HOUR)
    index.delay("b").cancel()
    handle = index.delay("c")
    bench.settle(index.job)
    assert (index.runs, ends, handle.result()) == (["c"], [("a", True)], Finished("c"))


def test_its_handle_is_found_by_the_key_of_the_current_job(either):
    job = either.job(lambda: current_job().key, name="job")
    handle = job.options(waiting_key=7).options(tags={"a": 1}).delay()
    either.settle(job)
    assert job.handle(handle.result().value).id == handle.id


@pytest.mark.parametrize("other", [{"key": 1}, {"deadline": HOUR}])
def test_what_contradicts_it_is_refused(bench, other):
    with pytest.raises(TypeError, match=r"job invert .*waiting_key="):
        bench.declare(invert).options(waiting_key=1, **other)


@pytest.mark.parametrize("end", ["finishes", "fails", "is cancelled", "fails and is cancelled"])
@pytest.mark.parametrize("is_purged", [False, True])
def test_a_run_follows_however_the_last_one_has_ended(bench, indexer, end, is_purged):
    index = indexer()
    index.plan["a"] = [OSError()] if "fails" in end else []
    handle = index.delay("a")
    if end == "is cancelled":
        handle.cancel()
    bench.settle(index.job)
    if end == "fails and is cancelled":
        handle.cancel()
    if is_purged:
        bench.delete(handle.id)
    index.plan["b"] = ["c", OSError()]
    index.delay("b")
    bench.settle(index.job)
    assert (index.runs[-2:], handle.result()) == (["b", "c"], Finished("c"))


def test_generated_keys_are_distinct_uuids_that_sort_by_time(monkeypatch):
    keys = []
    for nanoseconds in 0, 0, 500, 999_999, 10**6, 10**15:
        with monkeypatch.context() as patch:
            patch.setattr("time.time_ns", lambda later=nanoseconds: 1_800 * 10**15 + later)
            keys.append(new_key())
    assert len(set(keys)) == 6
    assert keys[1:] == sorted(keys[1:])
    assert {(UUID(key).version, UUID(key).variant) for key in keys} == {(7, RFC_4122)}
    assert UUID(keys[0]).int >> 80 == 1_800 * 10**9
