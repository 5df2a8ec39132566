"""`durable show` and the page of a workflow have its last entry, and whom it waits for."""

import json

import click
import pytest

from asking import ask, console
from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_console._cli import read
from durable_core import JsonCodec
from durable_flow.runtime import Run, Worker, delete, signal, start
from durable_flow.waiting import result_of
from durable_split import SplitDurable

EVENT = "event/<b>"


async def event(run: Run) -> int:
    return await run.awaiting("go", int)


async def waiter(run: Run) -> None:
    await run.tell("state 1", "placed")
    await run.tell("state 2", "<i>paid")
    await result_of(run, "catalog", EVENT, int)
    await run.awaiting("approved", bool)


async def begin(store):
    await start(store, EVENT)
    await start(store, "waiter/1")
    await Worker(store).settle([event, waiter])
    return store


@pytest.fixture
async def store():
    return await begin(MemoryDurable(clock=ManualClock()))


@pytest.fixture
def show(capsys):
    async def show(store, workflow="waiter/1", *, as_json=False):
        with click.Context(read.show):
            await read.show.callback.__wrapped__(store, workflow, values=True, as_json=as_json)
        printed = capsys.readouterr().out
        return json.loads(printed) if as_json else printed

    return show


async def test_show_names_the_awaited_workflow_and_the_last_entry(store, show):
    headline, *lines = (await show(store)).splitlines()
    assert headline == f"waiter/1 sleeping for the end of {EVENT}"
    assert [line for line in lines if line.startswith("told") and "<i>paid" in line]
    assert "durable:" not in await show(store, EVENT)


@pytest.mark.parametrize("has_catalog", [True, False])
async def test_json_has_both(store, show, has_catalog):
    if not has_catalog:
        store = await begin(SplitDurable(MemoryDurable().checkpointer, MemoryDurable().scheduler))
    shown = await show(store, as_json=True)
    assert (shown["waits_for"], shown["last_told"]["value"]) == ({"catalog": EVENT}, "<i>paid")
    other = await show(store, EVENT, as_json=True)
    assert (other["waits_for"], other["last_told"]) == ({}, None)


@pytest.mark.parametrize(("end", "text"), [("finished", "7"), ("deleted", "somebody deleted")])
async def test_the_call_has_one_row_with_its_end(store, show, end, text):
    await (signal(store, EVENT, "go", 7) if end == "finished" else delete(store, EVENT))
    await Worker(store).settle([event, waiter])
    (row,) = [line for line in (await show(store)).splitlines() if line.startswith("catalog")]
    assert text in row.partition(EVENT)[2]
    assert (await show(store, as_json=True))["waits_for"] == {}


async def test_the_page_links_to_the_awaited_workflow_and_has_the_last_entry(store):
    page = (await ask(console(store), "/workflow?id=waiter/1")).text
    lead = page.partition('<p class="lead">')[2].partition("</p>")[0]
    assert "for the end of <a" in lead
    assert "event/&lt;b&gt;" in lead
    assert "until" not in lead
    assert "&lt;i&gt;paid" in page
    assert EVENT not in page


class Forgetful:
    """Cannot decode one value, as a codec that has lost an old key."""

    def encode(self, value):
        return JsonCodec().encode(value)

    def decode(self, encoded):
        value = JsonCodec().decode(encoded)
        if value == "<i>paid":
            raise ValueError("no key")
        return value


async def test_show_has_the_history_beside_an_entry_that_it_cannot_decode(store, show, caplog):
    reader = MemoryDurable(memory=store.memory, codec=Forgetful())
    assert f"for the end of {EVENT}" in await show(reader)
    assert "cannot decode the last entry of workflow 'waiter/1'" in caplog.text
