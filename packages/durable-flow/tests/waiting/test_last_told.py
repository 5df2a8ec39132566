"""`last_told`: a workflow's state and progress, from outside."""

import asyncio
from contextlib import suppress
from dataclasses import dataclass
from datetime import timedelta

import pytest
from shop import HOUR, Shop

from durable_conformance.testing import one_pass
from durable_core import Fenced, Finished, GiveUp, NotEncodable, NotParsed
from durable_flow import workflow
from durable_flow.fork import fork
from durable_flow.runtime import Again, Run, delete, last_told, send, signal, start, tell, told


@dataclass
class Status:
    stage: str


@workflow
async def order(run: Run, is_silent: bool | None) -> Again[bool] | None:
    await run.now("begun")
    if not is_silent:
        await run.tell("state 1", Status("placed"))
        await run.tell("state 2", Status("paid"))
    await run.now("paid")
    end = await run.awaiting("end", str)
    if end == "fail":
        raise GiveUp("broken")
    return Again(True) if end == "again" else None


@pytest.fixture(params=["with StreamEnd", "without"])
async def shop(request):
    shop = Shop()
    if request.param == "without":
        shop.store.checkpointer.last_number = None
    await start(shop.store, "order/1")
    await shop.settle(order)
    return shop


async def value_of(shop, workflow="order/1", **options):
    entry = await last_told(shop.store, workflow, **options)
    return entry and entry.value


@pytest.mark.parametrize("end", [None, "fail", "finish", "again"])
async def test_it_has_the_last_entry_whatever_has_become_of_the_workflow(shop, end):
    """RUN-LAST-TOLD"""
    told_at = shop.clock.now()
    if end:
        await signal(shop.store, "order/1", "end", end)
        await shop.settle(order, HOUR)
    entry = await order.last_told(shop.store, 1, Status)
    assert (entry.value, entry.step) == (Status("paid"), "state 2")
    assert told_at <= entry.at < told_at + HOUR


async def test_none_for_a_workflow_that_is_silent_unknown_or_deleted(shop):
    await start(shop.store, "order/2", True)
    await shop.settle(order)
    await delete(shop.store, "order/1")
    assert [await value_of(shop, f"order/{number}") for number in (1, 2, 3)] == [None] * 3


async def test_another_type_is_refused_and_no_older_entry_takes_its_place(shop):
    """RUN-LAST-TOLD"""

    async def logging_order(run: Run) -> None:
        await run.tell("state 1", Status("placed"))
        await run.tell("state 2", Status("paid"))
        await run.tell("log", "a line")

    await one_pass(shop.store, "order/1", logging_order)
    with pytest.raises(NotParsed, match="'log' of workflow 'order/1'"):
        await last_told(shop.store, "order/1", Status)


@pytest.mark.parametrize(("tokens", "state"), [(2_500, {"stage": "paid"}), (10_000, None)])
async def test_step_finds_the_state_among_tokens(shop, tokens, state):
    """RUN-LAST-TOLD"""
    holder = await shop.store.checkpointer.claim("order/1", HOUR, HOUR)
    await shop.store.checkpointer.publish(holder, "answer", range(tokens))
    assert await value_of(shop) == tokens - 1
    assert await value_of(shop, step="state") == state


async def test_a_fork_has_none_until_it_publishes(shop):
    await fork(shop.store, "order/1", "order/2", before="paid")
    await shop.settle(order)
    assert await value_of(shop, "order/2") is None


async def test_a_new_run_has_the_entry_of_the_last_until_it_publishes(shop):
    await signal(shop.store, "order/1", "end", "finish")
    await shop.settle(order)
    last = await last_told(shop.store, "order/1")
    await send(shop.store, "order/1", "a message", start=False)
    assert await last_told(shop.store, "order/1") == last
    await shop.settle(order)
    assert (await last_told(shop.store, "order/1")).number > last.number


async def test_told_continues_after_it(shop):
    entry = await last_told(shop.store, "order/1", step="state 1")
    await signal(shop.store, "order/1", "end", "finish")
    await shop.settle(order)
    assert [one.step async for one in told(shop.store, "order/1", after=entry.number)] == [
        "state 2"
    ]


async def test_progress_goes_back_when_a_step_runs_again(shop):
    async def copy(pages: int) -> None:
        for page in range(pages):
            tell(page)
        raise ConnectionError

    for pages in 5, 2:
        with suppress(ConnectionError):
            await one_pass(shop.store, "copy/1", lambda run, n=pages: run.step("copy", copy, n))
        assert await value_of(shop, "copy/1") == pages - 1


@pytest.mark.parametrize("outage", ["ends", "outlasts the worker"])
async def test_an_outage_loses_no_entry_whose_step_is_recorded(outage, monkeypatch):
    """RUN-TELL-KEPT: the store is back for the record, and the worker then dies."""
    # The timer of the dead worker's stream could start a task while the loop closes.
    monkeypatch.setattr("durable_flow.runtime._functions.streams._EVERY", 3600)
    shop = Shop()
    publish, failures = shop.store.checkpointer.publish, 0

    async def unless_away(*arguments, **options):
        nonlocal failures
        is_recorded = "state" in await shop.store.checkpointer.load("order/1")
        if is_recorded or outage != "ends" or not failures:
            failures += 1
            raise ConnectionError
        return await publish(*arguments, **options)

    async def body(run: Run) -> None:
        await run.tell("state", "paid")

    with monkeypatch.context() as patch, suppress(Fenced):
        patch.setattr(shop.store.checkpointer, "publish", unless_away)
        alive = timedelta(seconds=60 if outage == "ends" else 0.05)
        await one_pass(shop.store, "order/1", body, alive=alive)
    await one_pass(shop.store, "order/1", body)
    assert await value_of(shop) == "paid"


async def test_an_entry_that_the_store_always_refuses_does_not_stop_its_step(monkeypatch, caplog):
    shop = Shop()

    async def refuse(*_, **__):
        await asyncio.sleep(0)
        raise NotEncodable("no room")

    monkeypatch.setattr(shop.store.checkpointer, "publish", refuse)
    await start(shop.store, "order/1")
    await shop.settle({"order": lambda run: run.tell("state", 1)})
    assert await shop.result("order/1") == Finished(None)
    assert "refuses what step 'state' has published" in caplog.text
