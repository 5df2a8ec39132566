"""The recipes of the page "Request context and hooks", with the real libraries."""

import contextvars
import json
import logging
import re
from contextlib import nullcontext
from datetime import timedelta
from pathlib import Path

import pytest
import sentry_sdk
import structlog
from job_bench import Bench
from sentry_sdk.integrations.logging import LoggingIntegration
from sqlalchemy import create_engine, select
from tracking import InMemory

from durable_core import Finished, Retry
from durable_flow import workflow
from durable_flow.jobs import eager
from durable_flow.limit import Limit
from durable_flow.runtime import Run
from durable_flow.runtime.execution import step_context
from durable_flow.store import current_store

PAGE = Path(__file__).parents[4] / "docs" / "how-to" / "context.md"
BLOCKS = re.findall(r"^```python\n(.*?)^```", PAGE.read_text(), re.DOTALL | re.MULTILINE)


@pytest.fixture(scope="module")
def page():
    defined = {"__name__": __name__}
    for block in BLOCKS:
        exec(compile(block, PAGE.name, "exec", dont_inherit=True), defined)
    return defined


def charge():
    raise KeyError("iban")


async def async_charge():
    charge()


def in_request(function, **bound):
    def view():
        structlog.contextvars.bind_contextvars(**bound)
        with sentry_sdk.isolation_scope() as scope:
            scope.set_new_propagation_context()
            sentry_sdk.get_current_scope().set_new_propagation_context()
            function()
            return sentry_sdk.get_traceparent().partition("-")[0]

    return contextvars.copy_context().run(view)


def test_no_recipe_has_over_15_lines():
    assert max(block.count("\n") for block in BLOCKS) <= 15


@pytest.mark.parametrize("function", [charge, async_charge])
def test_the_failure_is_logged_with_its_request_id(page, caplog, monkeypatch, function):
    monkeypatch.setattr(caplog.handler, "formatter", page["formatter"])
    bench = Bench(carry=page["client"]._carry, step_context=page["client"]._step_context)
    job = bench.declare(function, name="job", retry=Retry(attempts=2))
    in_request(job.options(key=1).delay, request_id="r-1")
    job.options(key=2).delay()
    for _ in range(2):
        bench.settle(job, after=timedelta(hours=1))
    lines = [json.loads(line) for line in caplog.text.splitlines()]
    found = sorted((line["workflow"], line.get("request_id")) for line in lines)
    assert found == [("job/1", "r-1")] * 2 + [("job/2", None)] * 2
    assert all("KeyError: 'iban'" in line["exception"] for line in lines)


@pytest.mark.parametrize("function", [charge, async_charge])
def test_sentry_gets_one_event_with_the_user_and_the_trace(page, function):
    transport = InMemory()
    integrations = [LoggingIntegration(event_level=logging.WARNING)]
    sentry = sentry_sdk.Client(
        transport=transport, default_integrations=False, integrations=integrations
    )
    bench = Bench(carry=page["capture"], step_context=page["continue_request"])
    job = bench.declare(function, name="job")
    with sentry_sdk.new_scope() as scope:
        scope.set_client(sentry)
        traces = [
            in_request(job.options(key=1).delay, user_id=7),
            in_request(job.options(key=2).delay),
        ]
        bench.settle(job)
    sentry.close()
    events = sorted(transport.events, key=lambda event: event["extra"]["durable_workflow"])
    assert [event.get("user") for event in events] == [{"id": 7}, None]
    assert len(set(traces)) == 2
    assert [event["contexts"]["trace"]["trace_id"] for event in events] == traces
    assert [event["exception"]["values"][-1]["type"] for event in events] == ["KeyError"] * 2


def test_the_table_has_the_state_of_each_job(page, tmp_path):
    engine = create_engine(f"sqlite:///{tmp_path / 'shop.db'}")
    page["Base"].metadata.create_all(engine)
    page["Session"].configure(bind=engine)
    bench = Bench(step_context=page["track"])

    def rows():
        with page["Session"]() as session:
            return {task.id: task for task in session.scalars(select(page["Task"]))}

    broken = bench.declare(charge, on_failure=page["mark_failed"])
    watching = bench.declare(lambda task, tries=3: rows()[task].state, name="watch")
    broken.options(key=1).delay()
    handle = watching.options(key=1).delay("watch/1")
    bench.settle(broken, watching)
    tasks = rows()
    engine.dispose()
    assert handle.result().value == "started"
    assert {id: (task.state, task.error) for id, task in tasks.items()} == {
        "charge/1": ("failed", "KeyError"),
        "watch/1": ("succeeded", None),
    }
    assert [(task.name, task.arguments) for _, task in sorted(tasks.items())] == [
        ("charge", "{}"),
        ("watch", "{'task': 'watch/1', 'tries': 3}"),
    ]
    assert "in charge\n" in tasks["charge/1"].trace


TENANTS = ["acme", "globex", "initech"]


@pytest.fixture
def shop(page):
    return Bench(carry=page["capture_tenant"], step_context=page["as_tenant"])


@pytest.mark.parametrize("mode", [nullcontext, eager])
@pytest.mark.parametrize("is_async", [False, True])
def test_a_job_that_switches_tenant_enqueues_for_the_new_one(page, shop, mode, is_async):
    billed = []
    bill = shop.declare(lambda: billed.append(page["tenant"].get()), name="bill")

    def plain():
        bill.delay()
        for name in TENANTS[1:]:
            with page["using"](name):
                bill.delay()

    async def awaited():
        await bill.adelay()
        for name in TENANTS[1:]:
            with page["using"](name):
                await bill.adelay()

    bill_all = shop.declare(awaited if is_async else plain)
    with mode(), page["using"]("acme"):
        bill_all.delay()
    shop.settle(bill_all, bill)
    assert sorted(billed) == TENANTS


def test_a_step_sees_the_tenant_that_started_its_workflow(page, shop):
    @workflow
    def bill(run) -> str:
        return run.step("whose", whose)

    def whose() -> str:
        return page["tenant"].get()

    async def start_each() -> None:
        for name in TENANTS:
            with page["using"](name):
                await bill.start(current_store(), name)

    @workflow
    async def bill_all(run: Run) -> None:
        await run.step("start", start_each)

    with page["using"]("acme"):
        shop.start(bill_all, 1)
    with step_context(page["as_tenant"]):
        shop.settle(bill_all, bill)
    assert [shop.result(bill, name) for name in TENANTS] == list(map(Finished, TENANTS))


@pytest.mark.parametrize("option", ["key", "waiting_key"])
def test_keys_and_limits_know_no_tenant(page, shop, option):
    tenant = page["tenant"]
    billed, of_limit = [], []

    def limit():
        of_limit.append(tenant.get())
        return Limit("bills", at_once=1)

    bill = shop.declare(lambda: billed.append(tenant.get()), name="bill", limit=limit)
    for name in TENANTS:
        with page["using"](name):
            bill.options(**{option: 7}).delay()
            bill.options(**{option: f"{tenant.get()}:7"}).delay()
    of_limit.clear()
    shop.settle(bill)
    assert sorted(billed) == ["acme", *TENANTS]
    assert set(of_limit) == {"public"}
