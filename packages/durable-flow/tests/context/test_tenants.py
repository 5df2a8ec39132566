"""Work runs for the tenant that has asked for it, or the worker refuses to start."""

import asyncio
import threading
from contextlib import contextmanager, nullcontext, suppress
from contextvars import ContextVar
from uuid import uuid4

import pytest
from job_bench import Bench

from durable_core import Finished, Retry
from durable_core.errors import Misconfigured, NotEncodable
from durable_flow import CurrentRequest, entity, worker, workflow
from durable_flow.blocking import BlockingClient
from durable_flow.context import carrying, current_step
from durable_flow.jobs import eager
from durable_flow.runtime import Run, Worker, workflows
from durable_flow.runtime.execution import step_context
from durable_flow.store import current_store

bound = ContextVar("bound", default=None)
ACME, GLOBEX = {"tenant": "acme"}, {"tenant": "globex"}


def capture():
    return bound.get() or {"tenant": "public"}


@contextmanager
def using(values):
    token = bound.set(values)
    try:
        yield
    finally:
        bound.reset(token)


def restore():
    return using({"tenant": current_step().context.get("tenant", "public")})


def context() -> dict:
    return dict(current_step().context)


@workflow
def report(run) -> dict:
    return run.step("read", context)


@pytest.fixture
def bench():
    return Bench(carry=capture, step_context=restore)


def passed_on(bench, inherited, enqueue, **options):
    """Returns the contexts of the jobs that `enqueue` enqueues, in a job with a given context."""
    seen = []
    inner = bench.declare(lambda: seen.append(context()), name="inner")
    outer = bench.declare(lambda: enqueue(inner), name="outer", **options)
    with using(inherited), suppress(OSError):
        outer.delay()
    bench.settle(outer, inner)
    return seen


@pytest.mark.parametrize(
    ("inherited", "switched", "expected"),
    [
        (ACME, GLOBEX, GLOBEX),
        (ACME, ACME, ACME),
        (ACME | {"request": "r1"}, GLOBEX | {"request": None}, GLOBEX | {"request": "r1"}),
        ({"request": "r1"}, GLOBEX, GLOBEX | {"request": "r1"}),
        (ACME, {"user": 7}, {"user": 7}),
        (ACME, ACME | {"for the log": object()}, ACME),
    ],
    ids=["changed", "unchanged", "not restored", "added", "removed", "not JSON"],
)
def test_a_job_passes_on_what_it_has_changed(either, inherited, switched, expected):
    """RUN-CONTEXT-SWITCH"""

    def enqueue(inner):
        with using(switched):
            inner.delay()

    assert passed_on(either, inherited, enqueue) == [expected]


@pytest.mark.parametrize("carry", [capture, lambda: dict(bound.get())], ids=["default", "strict"])
@pytest.mark.parametrize(
    ("is_eager", "switched", "expected"),
    [(False, GLOBEX, GLOBEX), (False, None, ACME), (True, GLOBEX, GLOBEX)],
)
def test_a_job_without_a_step_context_passes_on_its_switch(carry, is_eager, switched, expected):
    """RUN-CONTEXT-SWITCH"""
    bench = Bench(carry=carry)
    bench.is_eager = is_eager

    def enqueue(inner):
        with using(switched):
            inner.delay()

    with eager() if is_eager else nullcontext():
        assert passed_on(bench, ACME, enqueue) == [expected]


def test_a_value_that_carry_makes_up_each_time_is_inherited():
    bench = Bench(carry=lambda: bound.get() or {"request": uuid4().hex})
    assert passed_on(bench, {"request": "r1"}, lambda inner: inner.delay()) == [{"request": "r1"}]


def test_a_switch_to_a_tenant_that_cannot_be_stored_is_refused(bench):
    def enqueue(inner):
        with using({"tenant": object()}), pytest.raises(NotEncodable, match="tenant"):
            inner.delay()
        inner.delay()

    assert passed_on(bench, ACME, enqueue) == [ACME]


def test_on_failure_passes_on_its_switch(either):
    jobs = []

    def fail(inner):
        jobs.append(inner)
        raise OSError

    def on_failure():
        with using(GLOBEX):
            jobs[0].delay()

    assert passed_on(either, ACME, fail, on_failure=on_failure) == [GLOBEX]


def test_a_helper_thread_inherits_a_tenant_that_is_a_thread_local():
    """RUN-CONTEXT-SWITCH"""
    local = threading.local()

    def restore_local():
        local.values = context()
        return nullcontext()

    bench = Bench(carry=lambda: getattr(local, "values", {}), step_context=restore_local)
    local.values = ACME
    assert passed_on(bench, None, lambda job: asyncio.run(asyncio.to_thread(job.delay))) == [ACME]


def test_a_carry_that_works_only_in_a_request_leaves_the_inherited_context():
    bench = Bench(carry=lambda: dict(bound.get()), step_context=nullcontext)
    assert passed_on(bench, ACME, lambda inner: inner.delay()) == [ACME]


def test_a_step_context_that_enqueues_after_its_reset_passes_on_the_inherited_context():
    jobs = []

    @contextmanager
    def audited():
        with restore():
            yield
        if jobs:
            jobs.pop().delay()

    assert passed_on(Bench(carry=capture, step_context=audited), ACME, jobs.append) == [ACME]


def start_blocking() -> None:
    with using(GLOBEX):
        current_store().start(report, 1)


async def start_async() -> None:
    with using(GLOBEX):
        await report.start(current_store(), 1)


@pytest.mark.parametrize("inherited", [ACME, {}], ids=["of a request", "of a schedule"])
@pytest.mark.parametrize("function", [start_blocking, start_async])
def test_the_step_of_a_workflow_passes_on_its_switch(function, inherited):
    """RUN-CONTEXT-SWITCH"""

    @workflow
    async def resell(run: Run) -> None:
        await run.step("start", function)

    bench = Bench(carry=capture)
    with carrying(lambda: inherited):
        bench.start(resell, 1)
    with step_context(restore):
        bench.settle(resell, report)
    assert bench.result(report, 1) == Finished(GLOBEX)


@workflow
async def parent(run: Run) -> list[dict]:
    with carrying(lambda: GLOBEX):
        chosen = await run.child("chosen", report, 1)
    return [chosen, await run.child("inherited", report, 2)]


@workflow
def blocking_parent(run) -> list[dict]:
    with carrying(lambda: GLOBEX):
        chosen = run.child("chosen", report, 1)
    return [chosen, run.child("inherited", report, 2)]


@pytest.mark.parametrize("flow", [parent, blocking_parent], ids=["async", "def"])
def test_a_workflow_chooses_the_context_of_a_child(bench, flow):
    """RUN-CONTEXT-CHOSEN"""
    with using(ACME):
        bench.start(flow, 1)
    with carrying(lambda: {"tenant": "around the worker"}):
        bench.settle(flow, report)
    assert bench.result(flow, 1) == Finished([GLOBEX, ACME])


def test_a_def_workflow_chooses_a_tenant_that_is_a_thread_local(bench):
    local = threading.local()

    @workflow
    def resell(run) -> list[dict]:
        local.values = GLOBEX
        with carrying(lambda: getattr(local, "values", {})):
            return [run.child("one", report, 1), *run.children("many", double_report, [1])]

    @workflow
    def double_report(run, number: int) -> dict:
        return run.step("read", context)

    bench.start(resell, 1)
    bench.settle(resell, report, double_report)
    assert bench.result(resell, 1) == Finished([GLOBEX, GLOBEX])


def test_a_start_through_call_gets_the_context_of_the_calling_thread(tmp_path):
    local = threading.local()
    with BlockingClient(f"sqlite:///{tmp_path / 'store.db'}", carry=lambda: local.values) as client:
        with pytest.raises(
            Misconfigured, match=r"'report/lost' .* carry has raised AttributeError"
        ):
            client.call(report.start, "lost")
        assert client.call(workflows) == []  # which starts nothing, and so needs no context
        with carrying(dict):
            client.call(report.start, "outside a request")
        local.values = ACME
        client.call(report.start, "inside")
        client.call(lambda store: Worker(store).settle([report]))
        assert client.result(report, "outside a request") == Finished({})
        assert client.result(report, "inside") == Finished(ACME)


def test_a_job_passes_on_its_switch_through_call(bench):
    @bench.declare
    def resell():
        with using(GLOBEX):
            current_store().call(report.start, 1)

    with using(ACME):
        resell.delay()
    with step_context(restore):
        bench.settle(resell, report)
    assert bench.result(report, 1) == Finished(GLOBEX)


def test_an_entity_chooses_the_context_of_a_call_of_then():
    """RUN-CONTEXT-CHOSEN"""
    bench, seen = Bench(carry=capture), {}

    @bench.declare(retry=Retry())
    def bill(label: str):
        seen[label] = context()

    @entity(steps=False)
    def account(request: CurrentRequest, cents: int) -> None:
        with carrying(lambda: GLOBEX):
            request.then(bill, "chosen")
        request.then(bill, "inherited")

    with using(ACME):
        bench.send(account, 1, 500, once="first")
    with carrying(lambda: {"tenant": "around the worker"}):
        bench.settle(account, bill)
    assert seen == {"chosen": GLOBEX, "inherited": ACME}


def test_a_worker_in_code_refuses_workflows_beside_the_jobs_of_such_a_client(bench):
    """RUN-CONTEXT-COVERED"""
    job = bench.declare(context)
    bench.start(report, 1)
    with pytest.raises(Misconfigured, match=r"the steps of report .*step_context\(\.\.\.\)"):
        bench.settle(job, report)
    assert bench.result(report, 1) is None
    with step_context(nullcontext):
        bench.settle(job, report)
    assert bench.result(report, 1) == Finished({"tenant": "public"})


@pytest.mark.parametrize("hooks", [{"carry": capture}, {"step_context": restore}])
def test_a_client_with_one_of_the_hooks_needs_nothing_of_the_worker(hooks):
    bench = Bench(**hooks)
    bench.start(report, 1)
    bench.settle(bench.declare(context), report)
    assert isinstance(bench.result(report, 1), Finished)


def test_the_command_refuses_workflows_beside_a_client_without_jobs(tmp_path, capsys):
    """RUN-CONTEXT-COVERED"""
    url = f"sqlite:///{tmp_path / 'store.db'}"
    with BlockingClient(url, carry=capture, step_context=restore):
        assert worker.main(["asyncio:sleep", "--store", url, "--burst"]) == 1
    assert "--step-context MODULE:FUNCTION" in capsys.readouterr().err
    assert not list(tmp_path.iterdir())
