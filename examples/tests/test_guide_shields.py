"""The shields of the guide to cancellation, with a cancellation in their first step."""

import asyncio
from datetime import timedelta

import durable_core
from durable_conformance.testing import ManualClock, MemoryDurable, crash_everywhere
from durable_core import Worker
from durable_flow import Run, workflow
from examples.tests.pages import Page


async def test_a_transfer_survives_crashes_and_cancellations():
    assert "credit" in (await crash_everywhere(Page("cancellation")["transfer"])).keys


async def test_a_transfer_that_is_cancelled_halfway_books_both_sides():
    page, store, booked = Page("cancellation"), MemoryDurable(clock=(clock := ManualClock())), []
    transfer = page["transfer"]

    async def book_side(side: str) -> None:
        booked.append(side)
        await transfer.cancel(store, 1)
        clock.advance(timedelta(seconds=10))  # so the next call looks for that

    page["do"] = book_side
    await transfer.start(store, 1)
    await Worker(store).settle(transfer)
    assert booked == ["debit", "credit"]


async def test_a_cancelled_conversion_removes_its_file_on_the_other_queue(tmp_path, capsys):
    do = Page("cancellation")["do"]

    @workflow
    async def on_host(run: Run, action: str) -> None:
        await run.step(action, do, action)

    @workflow
    async def conversion(run: Run) -> None:
        async def file_action(action: str) -> None:
            await run.child(action, on_host, run.idempotency_key(action), action, queue="host")

        try:
            await file_action("convert")
        finally:
            await asyncio.shield(file_action("remove"))

    url = f"sqlite:///{tmp_path}/store.db"
    async with durable_core.open(url) as store, durable_core.open(url, queue="host") as host:
        await conversion.start(store, 1)
        await Worker(store).settle(conversion)
        await Worker(host).settle(on_host)
        await conversion.cancel(store, 1)
        for _ in range(2):
            await Worker(store).settle(conversion)
            await Worker(host).settle(on_host)
        assert await conversion.result(store, 1) is not None
    assert capsys.readouterr().out == "convert\nremove\n"
