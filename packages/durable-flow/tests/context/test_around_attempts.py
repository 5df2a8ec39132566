"""Code around an attempt knows what it surrounds, and `on_failure` what was raised."""

import asyncio
import dataclasses
import functools
import pickle
from contextlib import asynccontextmanager, contextmanager, nullcontext, suppress
from contextvars import ContextVar
from datetime import datetime, timedelta
from zoneinfo import ZoneInfo

import pytest
from job_bench import Bench

from durable_core import Failed, Finished, GiveUp, Retry
from durable_core.errors import Misconfigured
from durable_flow import workflow
from durable_flow.blocking import BlockingClient
from durable_flow.context import current_step
from durable_flow.jobs import current_job, job_arguments, own_job
from durable_flow.runtime import Run
from durable_flow.runtime.execution import step_context

HOUR = timedelta(hours=1)


class Around(list):
    @contextmanager
    def context(self):
        step, job, own = current_step(), current_job(), own_job()
        self.append((step.name, step.attempt, job and (job.id, job.attempt), own and own.id))
        with suppress(OSError):
            yield
        assert (current_step(), current_job()) == (step, job)


@pytest.fixture
def around():
    return Around()


@pytest.fixture
def bench(around):
    return Bench(step_context=around.context)


def broken() -> None:
    raise OSError("no space")


async def async_broken() -> None:
    broken()


def run_to_end(either, job, *others):
    with suppress(Exception) if either.is_eager else nullcontext():
        job.options(key=1).delay()
    for _ in range(3):
        either.settle(job, *others, after=HOUR)


@pytest.mark.parametrize("function", [broken, async_broken])
def test_the_step_context_of_a_client_sees_each_attempt_of_its_jobs(either, around, function):
    job = either.declare(function, name="job", retry=Retry(attempts=2), on_failure=lambda: None)
    run_to_end(either, job)
    assert around == [
        ("run", 1, ("job/1", 1), "job/1"),
        ("run", 2, ("job/1", 2), "job/1"),
        ("on_failure", 1, ("job/1", 2), None),
    ]
    assert current_step() is None


def test_a_step_context_that_the_worker_has_too_is_entered_once(bench, around):
    with step_context(around.context):
        run_to_end(bench, bench.declare(lambda: None, name="job"))
    assert len(around) == 1


def test_any_step_knows_its_attempt_and_is_no_job(bench, around):
    def flaky() -> str:
        if current_step().attempt < 3:
            broken()
        return current_step().workflow

    @workflow
    async def order(run: Run) -> str:
        assert current_step() is None
        await run.step("by the worker", flaky)
        return await run.step("by itself", flaky, retry=Retry())

    bench.start(order, 1)
    with step_context(around.context):
        for _ in range(5):
            bench.settle(order, after=HOUR)
    names = "by the worker", "by itself"
    assert around == [(name, number, None, None) for name in names for number in (1, 2, 3)]
    assert bench.result(order, 1) == Finished("order/1")


def test_a_decorator_tells_a_direct_call_from_its_own_job(either):
    seen = []

    def tracked(function):
        @functools.wraps(function)
        def wrapper(*args):
            seen.append((own_job() is not None, current_job().id))
            function(*args)
            seen.append((own_job() is not None, current_job().id))

        return wrapper

    @either.declare(keywords=False)
    @tracked
    def walk(depth: int = 1):
        if depth:
            walk(depth - 1)

    run_to_end(either, walk)
    assert seen == [(is_own, "walk/1") for is_own in (True, False, False, True)]


def test_async_code_tells_a_direct_call_from_its_own_job_also_in_a_task(either):
    @either.declare
    async def inner() -> bool:
        await asyncio.sleep(0)
        return own_job() is not None

    @either.declare
    async def outer() -> list[bool]:
        asyncio.create_task(inner()).cancel()
        task = asyncio.create_task(inner())
        return [await inner(), await task, own_job() is not None]

    run_to_end(either, outer)
    assert outer.handle(1).result() == Finished([False, False, True])


def give_up() -> None:
    raise GiveUp("no space")


@pytest.mark.parametrize(
    ("function", "kind"), [(broken, "OSError"), (async_broken, "OSError"), (give_up, "GiveUp")]
)
def test_on_failure_reads_the_type_and_the_traceback(either, function, kind):
    seen = []
    run_to_end(either, either.declare(function, on_failure=lambda failed: seen.append(failed)))
    (failed,) = seen
    assert failed.error_type == kind
    assert f"in {function.__name__}\n" in failed.trace
    assert f"{kind}: no space" in failed.trace
    assert "StepFailed" not in failed.trace


def test_what_on_failure_receives_is_still_a_failed(either):
    seen = []

    @either.declare
    def alert(failed: Failed):
        seen.append(failed)

    def on_failure(failed):
        seen.append(failed)
        alert.delay(failed)

    run_to_end(either, either.declare(broken, on_failure=on_failure), alert)
    failed, passed_on = seen
    plain = Failed("OSError: no space")
    assert isinstance(failed, Failed)
    assert plain == failed == passed_on == dataclasses.replace(failed)
    assert (hash(failed), repr(failed)) == (hash(plain), repr(plain))
    assert dataclasses.asdict(failed) == dataclasses.asdict(plain)
    assert pickle.loads(pickle.dumps(failed)).error_type == "OSError"


def test_a_cancelled_job_has_no_exception(bench):
    seen = []
    job = bench.declare(broken, on_failure=lambda failed: seen.append(failed))
    bench.cancel(job.delay().id)
    bench.settle(job)
    assert [(one.cancelled, one.error_type, one.trace) for one in seen] == [(True, "", "")]


def test_a_step_context_must_be_a_function():
    with pytest.raises(Misconfigured, match="without parentheses"):
        BlockingClient("sqlite:///shop.db", step_context=nullcontext())


def undecorated():
    yield


async def undecorated_async():
    yield


@pytest.mark.parametrize(
    "wrong", [undecorated, undecorated_async, asynccontextmanager(undecorated_async)]
)
def test_a_step_context_that_would_fail_every_job_is_refused_at_once(wrong):
    with pytest.raises(Misconfigured, match="plain def under @contextmanager"):
        BlockingClient("sqlite:///shop.db", step_context=wrong)


tenant = ContextVar("tenant", default="acme")


@pytest.mark.parametrize("is_async", [False, True])
def test_each_attempt_has_a_copy_of_the_context_variables(either, is_async):
    seen = []

    def switch():
        seen.append(tenant.get())
        tenant.set("globex")

    def plain():
        switch()
        broken()

    async def awaited():
        plain()

    job = either.declare(awaited if is_async else plain, retry=Retry(attempts=2), on_failure=switch)
    run_to_end(either, job)
    assert [*seen, tenant.get()] == ["acme"] * 4


@dataclasses.dataclass
class Upload:
    pages: list[int]
    at: datetime


@pytest.mark.parametrize("is_async", [False, True])
def test_a_step_context_reads_a_copy_of_the_arguments(either, is_async):
    upload = Upload([1, 2], datetime(2026, 1, 1, tzinfo=ZoneInfo("Asia/Tokyo")))
    seen, got = [], []

    @contextmanager
    def around():
        job_arguments()["upload"].pages.clear()
        seen.append(job_arguments())
        yield

    def plain(upload: Upload, *tags: str, language: str = "de"):
        got.append(upload.pages.pop())
        broken()

    async def awaited(upload: Upload, *tags: str, language: str = "de"):
        plain(upload)

    bench = Bench(step_context=around)
    job = bench.declare(
        awaited if is_async else plain, retry=Retry(attempts=2), on_failure=lambda: None
    )
    with suppress(OSError):
        job.delay(upload, "tax")
    for _ in range(2):
        bench.settle(job, after=HOUR)
    assert got == [2, 2]
    assert seen == [{"upload": upload, "tags": ("tax",), "language": "de"}] * 3
    assert {one["upload"].at.tzinfo for one in seen} == {upload.at.tzinfo}
    assert job_arguments() is None


def test_a_schedule_has_no_step_context_and_its_runs_have_it(bench, around):
    job = bench.declare(lambda: None, name="job", cron="@hourly", overlap="skip")
    with step_context(around.context):
        bench.start_worker(job)
        for _ in range(2):
            bench.settle(job, after=HOUR)
    assert [name for name, *_ in around] == ["run", "run"]


def test_of_the_handler_of_a_waiting_key_only_on_failure_has_the_step_context(around):
    bench = Bench()
    job = bench.declare(broken, on_failure=lambda: None)
    job.options(waiting_key=1).delay()
    with step_context(around.context):
        bench.settle(job)
    assert [name for name, *_ in around] == ["run", "on_failure"]
