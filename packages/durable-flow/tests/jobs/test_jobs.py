"""Jobs: declaring, enqueuing, failing, cancelling, and the way to a workflow."""

import asyncio
import functools
import pickle
import sys
import threading
import time
from datetime import timedelta

import pytest

from durable_core import Failed, Finished, GiveUp, Retry
from durable_core.errors import DurableError, Misconfigured
from durable_flow import workflow
from durable_flow.blocking import BlockingClient, BlockingRun
from durable_flow.limit import Limit
from durable_flow.runtime import Run, Worker, raise_if_cancelled

HOUR = timedelta(hours=1)
DAY = timedelta(days=1)
unused = BlockingClient("sqlite:///never-opened.db")


@unused.job
def double(number):
    """Doubles."""
    return 2 * number


class Jobs:
    @unused.job
    @staticmethod
    def static(number):
        return number


def test_a_job_is_named_after_its_module_and_is_still_its_function():
    assert double.workflow_name == f"{__name__}.double"
    assert (double(2), double.__doc__) == (4, "Doubles.")
    assert pickle.loads(pickle.dumps(double)) is double
    assert (Jobs().static(1), Jobs.static.workflow_name) == (1, f"{__name__}.Jobs.static")


def test_it_runs_on_a_real_store_with_tags_and_a_queue(tmp_path):
    with BlockingClient(f"sqlite:///{tmp_path}/jobs.db", queue="mail") as client:
        job = client.job(double.func, tags={"kind": "sum"})
        handle = job.options(tags={"user": 7}).delay(21)
        assert (handle.status().state, handle.result()) == ("due", None)
        client.call(lambda store: Worker(store).settle([job]))
        assert handle.result() == job.handle(handle.key).result() == Finished(42)
        assert client.result(job, handle.key) == Finished(42)
        assert client.tags_of(handle.id) == {"kind": "sum", "user": "7"}
        assert handle.cancel() is False


def test_what_cannot_be_a_job_is_refused_where_it_is_defined():
    def nested(): ...

    def generator():
        yield

    with pytest.raises(Misconfigured, match=r"top level of a module, or write @job\(name="):
        unused.job(nested)
    with pytest.raises(Misconfigured, match="yield"):
        unused.job(generator, name="generator")
    with pytest.raises(Misconfigured, match="takes a function"):
        unused.job("name")
    with pytest.raises(Misconfigured, match="is a method"):

        class Service:
            @unused.job
            def method(self): ...


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"retry": 3}, "write retry=Retry"),
        ({"retry": Retry.forever}, r"retry=Retry.forever\(\)"),
        ({"max_retries": 3}, "'max_retries' is not an option of job"),
        ({"limit": "10/m"}, "write limit=Limit"),
        ({"limit": lambda tenant: None}, "takes 'tenant', and gets the job's arguments by name"),
        ({"timeout": 30}, "timeout of job"),
        ({"within": timedelta(0)}, "`within` of job"),
        ({"timeout": DAY, "within": HOUR}, "another worker could run it too before its timeout"),
        ({"limit": asyncio.sleep}, "limit function of job .* is async"),
        ({"name": ""}, r"write @job\(name="),
        ({"delay": 30}, "timedelta or a datetime"),
        ({"name": "a/b"}, "without a slash"),
        ({"cron": "61 * * * *"}, "is no schedule"),
        ({"cron": "@daily"}, "give 'number' a default"),
        ({"zone": "UTC"}, "needs cron="),
    ],
)
def test_a_wrong_option_is_refused_where_it_is_written(options, message):
    with pytest.raises((TypeError, ValueError, Misconfigured), match=message):
        unused.job(**options)(double.func)


def test_what_celery_has_and_a_job_lacks_says_what_to_write():
    with pytest.raises(TypeError, match="'countdown' is not a start option"):
        double.options(countdown=5)
    with pytest.raises(AttributeError, match=r"options\(...\).delay"):
        double.apply_async()


def test_a_name_of_none_is_the_default_name(bench):
    assert bench.job(double.func, name=None).workflow_name == double.workflow_name


def test_options_are_refused_where_they_would_be_ignored(bench):
    later = bench.declare(double.func).options(delay=HOUR)
    for use in (
        lambda: later(1),
        lambda: bench.start(later, 1, {"number": 1}),
        lambda: bench.start_many(later, {1: {"number": 1}}),
    ):
        with pytest.raises(Misconfigured, match=r"job double has options.*\.delay\("):
            use()
    assert bench.workflows() == []


def test_none_keeps_the_queue_and_the_tags_of_the_job(bench):
    job = bench.declare(double.func, queue="mail", tags={"kind": "sum"})
    handle = job.options(queue=None, tags=None).delay(1)
    bench.settle(job, queue="mail")
    assert (handle.result(), bench.tags_of(handle.id)) == (Finished(2), {"kind": "sum"})


def test_a_handle_is_found_by_its_id_too(either):
    job = either.declare(double.func)
    handle = job.options(key="a/b").delay(1)
    either.settle(job)
    assert job.handle(handle.id).result() == job.handle("a/b").result() == Finished(2)
    with pytest.raises(ValueError, match="'double/a/b' of job double begins with the job's name"):
        job.options(key=handle.id)


def test_each_call_runs_unless_its_key_was_used(either):
    calls = []
    job = either.job(calls.append, name="note")
    for value in "aa":
        job.delay(value)
    handles = [job.options(key=7).delay(value) for value in "bb"]
    either.settle(job)
    assert sorted(calls) == ["a", "a", "b"]
    assert {handle.id for handle in handles} == {"note/7"}


def test_start_options_apply_to_one_call(bench):
    job = bench.declare(double.func, queue="mail")
    late, soon = job.options(delay=HOUR).delay(1), job.delay(2)
    expired = job.options(deadline=HOUR, queue="other").delay(3)
    bench.settle(job)
    assert soon.result() is None
    bench.settle(job, queue="mail")
    assert (late.result(), soon.result()) == (None, Finished(4))
    bench.settle(job, queue="mail", after=2 * HOUR)
    bench.settle(job, queue="other")
    assert late.result() == Finished(2)
    assert expired.result().cancelled


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize(
    "error",
    [KeyError("no"), SystemExit("no"), DurableError("no"), asyncio.CancelledError("no")],
)
def test_without_retry_it_fails_at_once_and_runs_again_when_revived(bench, error, is_async):
    calls = []

    def plain():
        calls.append(1)
        if len(calls) == 1:
            raise error

    async def asynchronous():
        plain()

    job = bench.declare(asynchronous if is_async else plain)
    handle = job.delay()
    bench.settle(job)
    bench.settle(job, after=DAY)
    assert (calls, handle.status().state) == ([1], "failed")
    assert type(error).__name__ in handle.result().reason
    bench.revive(handle.id)
    bench.settle(job)
    assert handle.result() == Finished(None)


@pytest.mark.parametrize(("error", "attempts"), [(OSError(), 3), (GiveUp("no"), 1)])
def test_retry_gives_it_so_many_attempts(bench, error, attempts):
    calls = []

    @bench.declare(retry=Retry(attempts=3))
    def flaky():
        calls.append(1)
        raise error

    handle = flaky.delay()
    for _ in range(5):
        bench.settle(flaky, after=HOUR)
    assert (len(calls), handle.status().state) == (attempts, "failed")


def test_a_timeout_ends_an_async_job_and_a_plain_one_that_asks(bench):
    async def waits():
        await asyncio.Event().wait()

    def asks():
        while True:
            raise_if_cancelled()
            time.sleep(0.001)

    traces = []
    for function in (waits, asks):
        job = bench.declare(
            function,
            timeout=timedelta(milliseconds=50),
            on_failure=lambda failed: traces.append(failed.trace),
        )
        handle = job.delay()
        bench.settle(job)
        assert "TimeoutError" in handle.result().reason
    assert ", in waits\n" in traces[0]


@pytest.mark.parametrize(("options", "budget"), [({}, DAY), ({"within": 3 * DAY}, 3 * DAY)])
def test_it_may_run_for_longer_than_the_budget_of_a_step(bench, monkeypatch, options, budget):
    store = bench.store()
    extend = store.checkpointer.extend
    budgets = []

    async def note(holder, budget, *args, **kwargs):
        budgets.append(budget)
        return await extend(holder, budget, *args, **kwargs)

    monkeypatch.setattr(store.checkpointer, "extend", note)
    # so that it asks before it begins, and not with its first heartbeat
    monkeypatch.setattr("durable_flow.runtime._claim._SPARE_LEASES", 1_000)
    job = bench.declare(double.func, **options)
    job.delay(1)
    asyncio.run(Worker(store).settle([job]))
    assert budget <= max(budgets) < budget + HOUR


def test_a_function_that_returns_a_coroutine_is_awaited(either):
    async def inner():
        return 7

    @either.declare
    def unmarked():
        return inner()

    @either.declare
    @functools.wraps(inner)
    def wrapped():
        return inner()

    handles = [unmarked.delay(), wrapped.delay()]
    either.settle(unmarked, wrapped)
    assert [handle.result() for handle in handles] == [Finished(7)] * 2


def test_a_limit_may_depend_on_the_arguments_and_a_waiting_job_can_be_cancelled(bench):
    calls = []

    @bench.declare(limit=lambda tenant: Limit(f"reports of {tenant}", per_minute=1))
    def report(number, tenant="a"):
        calls.append((tenant, number))

    report.delay(1)
    bench.settle(report)
    cancelled, waiting = report.delay(2), report.delay(3)
    report.delay(4, "b")
    bench.settle(report)
    assert calls == [("a", 1), ("b", 4)]
    assert cancelled.cancel("not needed") is True
    bench.settle(report)
    assert cancelled.result() == Failed("not needed", cancelled=True)
    for _ in range(3):
        bench.settle(report, after=timedelta(minutes=1))
    assert (calls[2:], waiting.result()) == ([("a", 3)], Finished(None))


def test_a_wrong_limit_function_is_the_error_of_the_caller(either):
    job = either.declare(double.func, limit=lambda **arguments: arguments["number"])
    with pytest.raises(Misconfigured, match="returned 5: return a Limit"):
        job.delay(5)


def test_cancel_interrupts_a_running_async_job(bench):
    @bench.declare
    async def endless():
        await asyncio.to_thread(endless.handle(1).cancel, "stop")
        await asyncio.Event().wait()

    handle = endless.options(key=1).delay()
    bench.settle(endless)
    assert handle.result() == Failed("stop", cancelled=True)


def test_a_job_enqueues_a_job(either):
    calls = []
    last = either.job(calls.append, name="last")

    @either.declare
    async def second():
        await last.adelay("last")
        calls.append("second")

    @either.declare
    def first():
        second.delay()
        calls.append("first")

    first.delay()
    either.settle(first, second, last)
    assert sorted(calls) == ["first", "last", "second"]


async def test_async_code_enqueues_in_another_thread(bench):
    threads = []

    def limit():
        threads.append(threading.current_thread())

    job = bench.declare(double.func, limit=limit)
    with pytest.raises(Misconfigured, match="adelay"):
        job.delay(1)
    handle = await job.adelay(2)
    assert threads != [threading.current_thread()]
    await Worker(bench.store()).settle([job.workflow])
    assert await asyncio.to_thread(handle.result) == Finished(4)


def test_a_job_is_a_step_or_a_child_of_a_workflow(bench):
    @bench.declare
    async def triple(number):
        return 3 * number

    job = bench.declare(double.func)

    @workflow
    def plain(run: BlockingRun):
        return [run.step("a", job, 1), run.step("b", triple, 1), run.each("c", job, [2])]

    @workflow
    async def parent(run: Run):
        return [await run.child("a", job, 1, {"number": 4}), await run.child("b", plain, 1)]

    bench.start(parent, 1)
    bench.settle(parent, plain, job)
    assert bench.result(parent, 1) == Finished([8, [2, 3, [4]]])


def test_workflow_code_may_enqueue_only_in_a_step(bench):
    job = bench.declare(double.func)

    def enqueue() -> str:
        return job.delay(1).id

    @workflow
    def in_step(run: BlockingRun):
        run.step("enqueue", enqueue)
        run.sleep("replay", HOUR)

    @workflow
    def in_plain(run: BlockingRun):
        job.delay(2)

    @workflow
    async def in_async(run: Run):
        await job.adelay(3)

    for one in (in_step, in_plain, in_async):
        bench.start(one, 1)
    for _ in range(2):
        bench.settle(in_step, in_plain, in_async, job, after=DAY)
    assert len(bench.workflows(prefix="double/")) == 1
    for one in (in_plain, in_async):
        assert "each replay would enqueue it again" in bench.result(one, 1).reason


def test_many_jobs_are_started_at_once_with_the_options_of_the_job(bench):
    job = bench.declare(double.func, queue="bulk")
    bench.start_many(job.workflow, {key: {"number": key} for key in range(3)})
    with pytest.raises(Misconfigured, match="needs the argument 'number'"):
        bench.start(job.workflow, 4)
    bench.settle(job, queue="bulk")
    assert job.handle(2).result() == Finished(4)


@pytest.mark.parametrize(("path", "name"), [("tasks.py", "tasks"), ("shop/tasks.py", "shop.tasks")])
def test_a_job_in_a_script_has_the_name_that_a_worker_gives_it(tmp_path, monkeypatch, path, name):
    (tmp_path / "shop").mkdir()
    (tmp_path / "shop/__init__.py").touch()
    script = type(sys)("__main__")
    monkeypatch.setitem(sys.modules, "__main__", script)
    exec("def send(): ...", vars(script))
    with pytest.raises(Misconfigured, match="has no name"):
        unused.job(script.send)
    script.__file__ = str(tmp_path / path)
    assert unused.job(script.send).workflow_name == f"{name}.send"
