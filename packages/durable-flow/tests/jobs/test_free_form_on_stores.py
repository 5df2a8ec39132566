"""Free-form arguments and a job's failure on real stores, with the CLI."""

import json
import subprocess
import sys
from datetime import date, datetime
from decimal import Decimal
from uuid import UUID
from zoneinfo import ZoneInfo

import pytest

from durable_core import Finished, GiveUp, Retry
from durable_flow import BlockingClient, Run, workflow
from durable_flow.runtime import Worker

pytestmark = pytest.mark.slow

FORM = {
    "prices": [Decimal("9.90"), Decimal("NaN"), "9.90", 2.0, 10**30],
    "at": datetime(2027, 10, 31, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Berlin")),
    "by key": {7: UUID(int=7), "7": b"\0tea", date(2027, 1, 1): datetime(2027, 1, 1)},
    "of a user": {"$": "Decimal", "value": "1"},
}


@pytest.fixture(params=["pysqlite", "psycopg", "redis"])
def url(request, url_for):
    if request.param == "redis":
        return request.getfixturevalue("own_redis").url
    return url_for(request.param)


@pytest.fixture
def client(url):
    with BlockingClient(url) as client:
        client.connect()
        yield client


def settle(client, *jobs):
    client.call(lambda store: Worker(store).settle(jobs))


def test_every_start_keeps_the_types(client):
    seen = []

    @client.job(name="export", free_form=True, on_failure=lambda form: seen.append(repr(form)))
    def export(form):
        seen.append(repr(form))
        raise ValueError("no space")

    @workflow(name="parent")
    async def parent(run: Run) -> None:
        await run.children("many", export.workflow, [{"form": FORM}])

    handle = export.delay(FORM)
    export.options(waiting_key=1).delay(FORM)
    client.start_many(export, {2: {"form": FORM}})
    client.start(parent, 1)
    settle(client, export, parent)
    assert seen == [repr(FORM)] * 8
    assert (handle.failure().error_type, handle.failure().message) == ("ValueError", "no space")
    assert repr(client.describe(export, 2).input) == repr({"form": FORM})


def test_giving_up_inside_a_group_ends_the_job(client):
    @client.job(name="reserve", retry=Retry.forever())
    def reserve():
        raise ExceptionGroup("tasks", [GiveUp("closed", details=7)])

    handle = reserve.delay()
    settle(client, reserve)
    assert (handle.failure().message, handle.failure().details_as(int)) == ("closed", 7)


@pytest.mark.parametrize("url", ["pysqlite"], indirect=True)
def test_the_cli_shows_the_stored_form_and_starts_with_either_form(client, url):
    def durable(*arguments):
        command = [sys.executable, "-m", "durable_console", *arguments, "--store", url]
        return subprocess.run(command, capture_output=True, text=True, check=True).stdout

    @client.job(name="export", free_form=True)
    def export(price: Decimal) -> str:
        return repr(price)

    export.options(key=1).delay(Decimal("9.90"))
    stored = {"**": ["free form", {"price": {"$": "Decimal", "value": "9.90"}}]}
    assert json.dumps(stored) in durable("show", "export/1")
    durable("start", "export/2", json.dumps(stored))
    durable("start", "export/3", '{"price": "9.90"}')
    settle(client, export)
    assert [export.handle(key).result() for key in (1, 2, 3)] == [Finished("Decimal('9.90')")] * 3
