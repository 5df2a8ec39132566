"""A new job runs without a pass, and nobody can tell.

Most tests run a job twice, with and without its head start, and compare all that it leaves.
"""

import asyncio
import inspect
import logging
import re
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from dataclasses import dataclass, field
from datetime import timedelta

import pytest
from job_bench import Bench

from durable_core import Failed, Finished, GiveUp, Retry
from durable_flow import Snooze, checkpoint, current_step, last_checkpoint, tell
from durable_flow.jobs import current_job
from durable_flow.limit import Limit
from durable_flow.runtime import Worker, cancel, result
from durable_flow.runtime.worker._turn import turn as _turn

HOUR = timedelta(hours=1)
tenant = ContextVar("tenant", default=None)


@contextmanager
def as_tenant():
    token = tenant.set(current_job().context.get("tenant", "nobody"))
    try:
        yield
    finally:
        tenant.reset(token)


@dataclass
class Traces:
    """All that a job has left."""

    calls: list = field(default_factory=list)
    events: list = field(default_factory=list)
    records: list = field(default_factory=list)
    lines: list = field(default_factory=list)
    result: object = None
    passes: int = field(default=0, compare=False)


class Stage:
    """Runs one job on a store of its own."""

    def __init__(self, function, **options):
        self.bench = Bench(step_context=as_tenant, carry=lambda: {"tenant": "acme"})
        self.store = self.bench.store()
        self.traces = Traces()
        self.began = asyncio.Event()

        def note_call(number):
            self.traces.calls.append((number, tenant.get(), current_job(), current_step()))
            return len(self.traces.calls)

        async def awaited(number: int) -> object:
            call = note_call(number)
            self.began.set()
            return await function(call)

        def plain(number: int) -> object:
            return function(note_call(number))

        is_async = inspect.iscoroutinefunction(function)
        self.job = self.bench.job(awaited if is_async else plain, name="job", **options)

    def worker(self, **options):
        observer = self.traces.events.append
        return Worker(self.store, observer=observer, name="worker", **options)

    async def settle(self):
        """Runs the job to its end, through any backoff or snooze."""
        for _ in range(3):
            await self.worker().settle(self.job)
            self.bench.clock.advance(HOUR)


def without_numbers(text):
    """Tokens, durations and a backoff's jitter differ from one run to the next."""
    return re.sub(r"\d[\d.]*", "0", text)


@pytest.fixture
def on_both_paths(monkeypatch, caplog):
    """Returns the traces of a job with a head start, once they equal those of one without."""
    caplog.set_level(logging.DEBUG, "durable_core")
    real_pass = _turn.WorkerPass

    async def trace(function, play, options):
        stage = Stage(function, **options)
        traces = stage.traces

        def count_pass(*args, **kwargs):
            traces.passes += 1
            return real_pass(*args, **kwargs)

        monkeypatch.setattr(_turn, "WorkerPass", count_pass)
        caplog.clear()
        await asyncio.to_thread(stage.job.options(key="1").delay, 7)
        async with asyncio.timeout(60):
            await play(stage)
        records = await stage.store.checkpointer.load("job/1")
        traces.records = [without_numbers(repr(one)) for one in records.items()]
        traces.events = [without_numbers(repr(one)) for one in traces.events]
        traces.lines = [
            (one.levelname, without_numbers(one.getMessage()), repr((one.exc_info or [None])[0]))
            for one in caplog.records
        ]
        traces.result = await result(stage.store, "job/1")
        return traces

    async def compare(function, play=Stage.settle, **options):
        early = await trace(function, play, options)
        monkeypatch.setattr(_turn, "head_start_for", lambda *_: None)
        ordinary = await trace(function, play, options)
        assert early == ordinary
        assert ordinary.passes
        return early

    return compare


def in_loop(function):
    async def awaited(call):
        await asyncio.sleep(0)
        return function(call)

    return awaited


def at_once(function):
    async def awaited(call):
        return function(call)

    return awaited


kinds = pytest.mark.parametrize("kind", [in_loop, at_once, lambda function: function])


def raising_once(error):
    def function(call):
        if call == 1:
            raise error()
        return "done"

    return function


@kinds
@pytest.mark.parametrize("value", [None, 7, "seven", {"lines": [1, 2.5, None]}])
async def test_a_job_that_returns_needs_no_pass(on_both_paths, kind, value):
    """RUN-HEAD-START"""
    traces = await on_both_paths(kind(lambda _: value))
    assert traces.result == Finished(value)
    assert traces.passes == 0
    assert [call[:2] for call in traces.calls] == [(7, "acme")]


@kinds
@pytest.mark.parametrize(
    "error", [ConnectionError, GeneratorExit, lambda: Snooze(timedelta(minutes=1))]
)
async def test_a_pass_adopts_an_attempt_that_raises(on_both_paths, kind, error):
    """RUN-HEAD-START"""
    traces = await on_both_paths(kind(raising_once(error)), retry=Retry(attempts=2))
    assert traces.result == Finished("done")
    assert len(traces.calls) == 2


@kinds
@pytest.mark.parametrize("error", [ValueError, lambda: GiveUp("no"), SystemExit])
async def test_a_job_without_retries_fails_after_one_call(on_both_paths, kind, error):
    """RUN-HEAD-START"""
    traces = await on_both_paths(kind(raising_once(error)), retry=Retry(attempts=1))
    assert isinstance(traces.result, Failed)
    assert len(traces.calls) == 1


@pytest.mark.parametrize("value", [object, {"cancelled:": "three orders"}])
async def test_a_result_that_is_refused_runs_no_job_again(on_both_paths, value):
    """RUN-HEAD-START"""
    traces = await on_both_paths(in_loop(lambda _: value))
    assert len(traces.calls) == 1


@pytest.mark.parametrize("fails", [False, True])
async def test_checkpoints_and_streams_are_kept(on_both_paths, fails):
    """RUN-HEAD-START"""

    async def export(call):
        position = last_checkpoint(int)
        tell(call)
        await checkpoint(call)
        if fails and call == 1:
            raise ConnectionError
        return position

    traces = await on_both_paths(export, retry=Retry(attempts=2))
    assert traces.result == Finished(1 if fails else None)


async def hang_once(call):
    if call == 1:
        await asyncio.Event().wait()
    return "done"


async def test_a_timeout_ends_the_attempt(on_both_paths):
    """RUN-HEAD-START"""
    options = {"timeout": timedelta(milliseconds=20), "retry": Retry(attempts=2)}
    traces = await on_both_paths(hang_once, **options)
    assert traces.result == Finished("done")


async def test_a_cancellation_stops_the_function(on_both_paths, tune):
    """RUN-HEAD-START"""
    tune(poll_interval=0.005)

    async def play(stage):
        async with asyncio.TaskGroup() as group:
            group.create_task(stage.settle())
            await stage.began.wait()
            await cancel(stage.store, "job/1", "not needed")

    traces = await on_both_paths(hang_once, play)
    assert traces.result == Failed("not needed", cancelled=True)
    assert len(traces.calls) == 1


async def return_when_cancelled(call):
    with suppress(asyncio.CancelledError):
        await hang_once(call)
    return "done"


@pytest.mark.parametrize(("function", "calls"), [(hang_once, 2), (return_when_cancelled, 1)])
async def test_a_shutdown_requeues_the_job(on_both_paths, function, calls):
    """RUN-HEAD-START"""

    async def play(stage):
        working = asyncio.create_task(stage.worker(grace=timedelta(0)).run(stage.job))
        await stage.began.wait()
        working.cancel()
        await asyncio.wait([working])
        await stage.settle()

    traces = await on_both_paths(function, play)
    assert traces.result == Finished("done")
    assert len(traces.calls) == calls


async def test_a_lost_claim_stops_the_function(on_both_paths):
    """RUN-HEAD-START"""

    async def play(stage):
        stage.store = stage.bench.store(lease=timedelta(milliseconds=300))
        working = asyncio.create_task(stage.worker(limit=1).run(stage.job))
        await stage.began.wait()
        stage.bench.clock.advance(HOUR)
        (rival,) = await stage.store.begin(timedelta(0), HOUR)
        while not any("PassEnded" in repr(one) for one in stage.traces.events):  # noqa: ASYNC110
            await asyncio.sleep(0.005)
        await stage.store.finish(rival, "by another worker")
        working.cancel()
        await asyncio.wait([working])

    traces = await on_both_paths(hang_once, play)
    assert any("with the job in flight" in line for _, line, _ in traces.lines)


async def test_a_claim_that_is_lost_before_the_pass_begins_names_the_job(monkeypatch, caplog):
    """RUN-HEAD-START: the pass has not yet called the workflow function, which sets the policy."""
    begin_pass = _turn.ActiveTurn._begin_pass

    def lose_claim(turn, active):
        monkeypatch.undo()
        begin_pass(turn, active)
        asyncio.get_running_loop().call_soon(turn.abandon)

    monkeypatch.setattr(_turn.ActiveTurn, "_begin_pass", lose_claim)
    stage = Stage(in_loop(raising_once(ConnectionError)), retry=Retry(attempts=2))
    await stage.job.workflow.start(stage.store, 1, {"number": 7})
    await stage.settle()
    assert "job/1: this worker lost the workflow, with the job in flight" in caplog.messages


@pytest.mark.parametrize(
    "options",
    [
        {"limit": Limit("mail", at_once=1)},
        {"retry": Retry(count_lost=True)},
        {"deadline": 9 * HOUR},
    ],
)
async def test_twin_a_job_that_needs_a_pass_begins_with_one(on_both_paths, options):
    """RUN-HEAD-START"""
    traces = await on_both_paths(in_loop(lambda _: "done"), **options)
    assert (traces.result, traces.passes) == (Finished("done"), 1)
