"""`durable show` and the workflow's page say where a cancellation may have left work undone."""

import asyncio
import html
from datetime import timedelta

import pytest
from click.testing import CliRunner

import durable_core
from asking import ask, console
from durable_console._cli import main
from durable_core import keys
from durable_flow.runtime import Run, Worker, cancel, start


async def cut_short(run: Run) -> None:
    try:
        await run.now("began")
    finally:
        await run.sleep("<grace>", timedelta(hours=1))


async def going_on(run: Run) -> None:
    """Its stored history has the note that it went on after a cancellation."""
    await asyncio.gather(run.awaiting("booked", bool), return_exceptions=True)
    await run.tell("<grace>", "booked")


@pytest.mark.parametrize(
    ("function", "warning"),
    [
        (cut_short, "Cancelled landed in a cleanup, at '<grace>' in cut_short ("),
        (going_on, "It was cancelled and went on, with '<grace>' in going_on ("),
    ],
)
def test_both_name_the_call_and_its_line(tmp_path, function, warning):
    url = f"sqlite:///{tmp_path}/shop.db"

    async def page_after_cancel() -> str:
        async with durable_core.open(url) as store:
            await start(store, "order/1")
            await Worker(store).settle({"order": function})
            await cancel(store, "order/1")
            if function is going_on:
                line = f"going_on ({__file__}:25)"
                await store.checkpointer.supply("order/1", keys.WENT_ON + "<grace>", line)
            await Worker(store).settle({"order": function})
            return (await ask(console(store), "/workflow?id=order/1")).text

    page = asyncio.run(page_after_cancel())
    assert "<grace>" not in page
    assert warning + __file__ in html.unescape(page)
    shown = CliRunner().invoke(main, ["show", "order/1"], env={"DURABLE_URL": url})
    assert f"warning: {warning}{__file__}" in shown.stdout
