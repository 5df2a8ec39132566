"""The recipes of the page "Request context and hooks", with the real libraries."""

import contextvars
import json
import logging
import re
from datetime import timedelta
from pathlib import Path

import pytest
import sentry_sdk
import structlog
from job_bench import Bench
from sentry_sdk.integrations.logging import LoggingIntegration
from sentry_sdk.transport import Transport
from sqlalchemy import create_engine, select

from durable_core import Retry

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


class SendsNothing(Transport):
    def __init__(self):
        super().__init__()
        self.events = []

    def capture_envelope(self, envelope):
        if (event := envelope.get_event()) is not None:
            self.events.append(event)


@pytest.mark.parametrize("function", [charge, async_charge])
def test_sentry_gets_one_event_with_the_user_and_the_trace(page, function):
    transport = SendsNothing()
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
    watching = bench.declare(lambda: rows()["watch/1"].state, name="watch")
    broken.options(key=1).delay()
    handle = watching.options(key=1).delay()
    bench.settle(broken, watching)
    tasks = rows()
    engine.dispose()
    assert handle.result().value == "started"
    assert {id: (task.state, task.error) for id, task in tasks.items()} == {
        "charge/1": ("failed", "KeyError"),
        "watch/1": ("succeeded", None),
    }
    assert "in charge\n" in tasks["charge/1"].trace
