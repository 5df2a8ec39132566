"""`f.delay(...)` reaches the function as `f(...)` does."""

import functools
from datetime import timedelta

import pytest
from combining import in_turn

from durable_core import Finished
from durable_flow import workflow
from durable_flow.fork import fork


def spied(function):
    """Makes a function return how it was called."""

    @functools.wraps(function)
    def wrapper(*args, **kwargs):
        function(*args, **kwargs)
        return [list(args), kwargs]

    return wrapper


def usual(user, tenant="default", *, dry=False): ...
def variadic(first=0, /, second=0, *rest, third=0, **others): ...


@in_turn(
    pytest.mark.parametrize(
        ("function", "args", "kwargs"),
        [
            (usual, [7], {}),
            (usual, [7], {"tenant": "acme"}),
            (usual, [7, "acme"], {}),
            (usual, [7, "default"], {"dry": False}),
            (usual, [], {"user": 7, "dry": True}),
            (usual, [7, "acme"], {"dry": True}),
            (variadic, [], {}),
            (variadic, [], {"second": 2, "first": 1}),
            (variadic, [1], {"second": 2, "other": 3}),
            (variadic, [1, 2, 3, 4], {"third": 5}),
        ],
    ),
    pytest.mark.parametrize(
        "options", [{}, {"key": 1}, {"waiting_key": 1}, {"delay": timedelta(1)}]
    ),
)
def test_a_decorator_sees_the_call_as_it_was_made(either, function, args, kwargs, options):
    job = either.job(spied(function), name="job")
    handle = job.options(**options).delay(*args, **kwargs)
    either.settle(job, after=timedelta(days=2))
    assert handle.result() == Finished([args, kwargs])


def test_a_decorator_that_a_deploy_adds_sees_it_too(bench):
    handle = bench.job(usual, name="job").delay(7, tenant="acme")
    bench.settle(bench.job(spied(usual), name="job"))
    assert handle.result() == Finished([[7], {"tenant": "acme"}])


@pytest.mark.parametrize(
    ("after", "call"),
    [
        (lambda b, a, c: None, [[2, 1], {"c": 3}]),
        (lambda c, a, b: None, [[], {"a": 1, "b": 2, "c": 3}]),
        (lambda a, new=0, b=0, c=0: None, [[1], {"b": 2, "c": 3}]),
        (lambda a, *, b, c: None, [[1], {"b": 2, "c": 3}]),
        (lambda new=0, c=0, /, **others: None, [[0, 3], {"a": 1, "b": 2}]),
    ],
)
def test_the_parameters_can_change_while_it_waits(bench, after, call):
    handle = bench.job(spied(lambda a, b, c: None), name="job").delay(1, 2, c=3)
    bench.settle(bench.job(spied(after), name="job"))
    assert handle.result() == Finished(call)


def test_the_input_has_only_the_arguments_by_name(bench):
    handle = bench.job(spied(usual), name="job").delay(7, tenant="acme")
    records = bench.call(lambda store: store.checkpointer.load(handle.id))
    assert records["input"] == {"user": 7, "tenant": "acme"}


def test_a_job_that_an_earlier_release_has_queued_gets_its_defaults(bench):
    job = bench.job(spied(usual), name="job")
    bench.start("job/1", {"user": 7})
    bench.settle(job)
    assert job.handle(1).result() == Finished([[7, "default"], {"dry": False}])


def test_a_periodic_job_is_called_without_arguments(bench):
    job = bench.job(spied(variadic), name="job", cron="@daily")
    bench.start_worker(job)
    bench.settle(job, after=timedelta(days=1))
    (run,) = bench.workflows(prefix="job/")
    assert job.handle(run.workflow).result() == Finished([[], {}])


def test_a_fork_is_called_as_its_source(bench):
    job = bench.job(spied(usual), name="job")
    handle = job.delay(7, tenant="acme")
    bench.settle(job)
    bench.call(lambda store: fork(store, handle.id, "job/fork", before="run"))
    bench.settle(job)
    assert job.handle("fork").result() == Finished([[7], {"tenant": "acme"}])


def warnings_in(caplog):
    return [line for line in caplog.messages if "keywords=True" in line]


@pytest.mark.parametrize(
    ("function", "given", "call"),
    [
        (usual, {"user": 7}, [[], {"user": 7}]),
        (usual, {"user": 7, "tenant": "acme"}, [[], {"user": 7, "tenant": "acme"}]),
        (variadic, None, [[], {}]),
        (variadic, {"first": 1, "second": 2, "other": 3}, [[1], {"second": 2, "other": 3}]),
        (variadic, {"second": 2, "*": [3]}, [[0, 2, 3], {}]),
    ],
)
def test_a_start_passes_keywords_if_the_job_says_so(bench, caplog, function, given, call):
    job = bench.job(spied(function), name="job", keywords=True)
    bench.call(lambda store: job.workflow.start(store, 1, given))
    bench.settle(job)
    assert job.handle(1).result() == Finished(call)
    assert warnings_in(caplog) == []


def test_a_child_gets_keywords_too(bench):
    job = bench.job(spied(usual), name="job", keywords=True)

    @workflow(name="parent")
    async def parent(run) -> object:
        return await run.child("export", job.workflow, 1, {"user": 7, "tenant": "acme"})

    bench.start("parent/1", None)
    bench.settle(job, parent)
    result = bench.call(lambda store: store.result("parent/1"))
    assert result == Finished([[], {"user": 7, "tenant": "acme"}])


@pytest.mark.parametrize("keywords", [True, False])
def test_the_option_does_not_change_a_delay(either, keywords):
    job = either.job(spied(usual), name="job", keywords=keywords)
    handle = job.delay(7, tenant="acme")
    either.settle(job)
    assert handle.result() == Finished([[7], {"tenant": "acme"}])


@pytest.mark.parametrize(
    ("function", "options", "count"),
    [
        (spied(usual), {}, 1),
        (spied(usual), {"keywords": False}, 0),
        (spied(lambda user: None), {}, 0),
        (functools.partial(spied(usual), dry=True), {}, 1),
        (usual, {}, 0),
        (functools.partial(usual, dry=True), {}, 0),
    ],
)
def test_a_job_that_may_miss_an_argument_warns_once(bench, caplog, function, options, count):
    job = bench.job(function, name="job", **options)
    for number in 1, 2:
        bench.start(f"job/{number}", {"user": 7})
    bench.settle(job)
    assert isinstance(job.handle(2).result(), Finished)
    assert len(warnings_in(caplog)) == count


def test_a_delay_and_a_schedule_do_not_warn(bench, caplog):
    job = bench.job(spied(variadic), name="job", cron="@daily")
    bench.start_worker(job)
    job.delay(1, 2, third=3)
    bench.settle(job, after=timedelta(days=1))
    assert len(bench.workflows(prefix="job/")) == 2
    assert warnings_in(caplog) == []


def test_keywords_takes_no_names(bench):
    with pytest.raises(TypeError, match=r"job job has keywords=.*: write True or False"):
        bench.job(usual, name="job", keywords=["tenant"])
