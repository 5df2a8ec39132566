"""Each call that takes an id also takes a workflow and a key."""

import inspect
from functools import partial
from typing import get_overloads

import pytest

from durable_core import Finished, GiveUp
from durable_flow import workflow
from durable_flow.blocking import BlockingClient
from durable_flow.runtime import Run, Worker, tell

CALLS = ["delete", "failure", "fork", "revive", "tags_of", "told"]


@pytest.fixture
def client(tmp_path):
    with BlockingClient(f"sqlite:///{tmp_path}/shop.db") as client:
        yield client


async def call_method(store, target, name, *keys, **options):
    returned = getattr(target, name)(store, *keys, **options)
    return [entry async for entry in returned] if name == "told" else await returned


@pytest.mark.parametrize("form", ["workflow", "job", "method"])
def test_a_run_is_managed_by_its_key(client, form):
    """RUN-TYPED-KEY"""
    outages = ["the carrier is down"]

    def ship() -> str:
        if outages:
            raise GiveUp(outages.pop())
        tell("on its way")
        return "shipped"

    @workflow
    async def order(run: Run) -> str:
        return await run.step("run", ship)

    target = client.job(ship, name="order") if form == "job" else order
    settle = partial(client.call, lambda store: Worker(store).settle([target]))

    def call(name, *keys, **options):
        if form == "method":
            return client.call(call_method, target, name, *keys, **options)
        return getattr(client, name)(target, *keys, **options)

    client.start(target, 0, tags={"customer": 7})
    settle()
    assert "the carrier is down" in call("failure", 0).reason
    assert call("tags_of", 0) == {"customer": "7"}
    assert call("revive", 0)
    settle()
    (entry,) = call("told", 0)
    assert entry.value == "on its way"
    assert list(call("told", 0, after=entry.number)) == []
    call("fork", 0, "again", before=client.calls(target, 0)[0].name)
    settle()
    assert call("delete", 0)
    assert (client.result(target, 0), client.result(target, "again")) == (None, Finished("shipped"))


@workflow
async def report(run: Run) -> None: ...


def undecorated(): ...


@pytest.mark.parametrize("name", CALLS)
@pytest.mark.parametrize("given", [(report,), (report, 1, 2), ("report", 1), (undecorated, 1)])
def test_any_other_form_is_refused(bench, name, given):
    """RUN-TYPED-KEY"""
    more, options = (["new"], {"before": "step"}) if name == "fork" else ([], {})
    with pytest.raises(TypeError, match=rf"{name}\(\) takes .* or a @workflow or job and"):
        getattr(bench, name)(*given, *more, **options)


def test_no_method_of_the_client_takes_only_an_id():
    for name, method in inspect.getmembers(BlockingClient, inspect.isfunction):
        forms = [form.__annotations__ for form in get_overloads(method) or [method]]
        if not name.startswith("_") and any(form.get("workflow") == "str" for form in forms):
            assert any("key" in form for form in forms), name
            assert hasattr(report, name)


def test_a_schedule_is_paused_by_its_key(bench):
    for key in 0, 1:
        bench.schedule("report", "@daily", key=key)
        bench.pause_schedule(report, key=key)
    bench.resume_schedule(report, key=0)
    assert [one.paused for one in bench.schedules()] == [False, True]


def test_twin_a_job_has_no_attribute_of_these_names(bench):
    job = bench.declare(undecorated)
    assert not [name for name in CALLS if hasattr(job, name)]
