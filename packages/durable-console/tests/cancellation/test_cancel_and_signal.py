"""Cancelling what has failed, and signals, as an operator sees them."""

import asyncio
from datetime import timedelta

import pytest
from click.testing import CliRunner

import durable_core
from asking import ask, console
from durable_conformance.testing import MemoryDurable
from durable_console._cli import main
from durable_core import Cancelled, Failed, GiveUp
from durable_flow._timeline.timeline import build_timeline
from durable_flow.runtime import Run, Worker, result, signal, start, status


async def decline() -> None:
    raise GiveUp("declined")


async def order(run: Run):
    await run.step("charge", decline)


async def careful(run: Run):
    try:
        await order(run)
    except Cancelled:
        await run.step("refund", decline)


@pytest.mark.slow
def test_the_command_says_what_becomes_of_a_failed_workflow(tmp_path):
    url = f"sqlite:///{tmp_path}/shop.db"

    async def work(workflow):
        async with durable_core.open(url, queue="gpu") as store:
            await start(store, workflow)
            await Worker(store).settle({"order": order, "careful": careful})
            return await result(store, workflow)

    def cancel(workflow):
        asyncio.run(work(workflow))
        return (
            CliRunner().invoke(main, ["cancel", workflow, "--yes"], env={"DURABLE_URL": url}).output
        )

    assert "it had failed: it runs again" in cancel("order/1")
    assert asyncio.run(work("order/1")) == Failed("", cancelled=True)
    assert "order/1 has ended already" in cancel("order/1")
    cancel("careful/1")
    assert "its cleanup failed" in cancel("careful/1")


async def test_the_page_of_a_failed_workflow_offers_to_cancel_it():
    store = MemoryDurable()
    await start(store, "order/1")
    await Worker(store).settle(order)
    assert (
        'action="cancel"'
        in (await ask(console(store, may_write=True), "/workflow?id=order/1")).text
    )


async def test_a_signal_is_shown_as_an_answer():
    async def expense(run: Run):
        await run.awaiting("approved", bool, timeout=timedelta(days=1), default=False)
        await run.sleep("bank", timedelta(days=1))

    store = MemoryDurable()
    await start(store, "expense/1")
    for key in ("approved", "paid"):
        await signal(store, "expense/1", key, True)
    await Worker(store).settle(expense)
    history = await store.checkpointer.history("expense/1")
    told = build_timeline(
        await status(store, "expense/1"), history, None, await store.scheduler.now()
    )
    assert {row.name: row.is_default for row in told.rows if row.kind == "answer"} == {
        "approved": False,
        "paid": False,
    }
    assert told.messages == ()
