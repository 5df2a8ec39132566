"""`durable show` and the workflow's page name the recorded calls that a cleanup has not seen."""

import asyncio
import html

from click.testing import CliRunner

import durable_core
from asking import ask, console
from durable_console._cli import main
from durable_flow.runtime import Run, Worker, cancel, start


async def look_up() -> int:
    return 1


async def order(run: Run) -> None:
    await run.step("<charge>", look_up)
    await run.awaiting("shipped", bool)


async def order_with_a_check(run: Run) -> None:
    await run.step("risk", look_up)
    await order(run)


def test_both_name_them(tmp_path):
    url = f"sqlite:///{tmp_path}/shop.db"

    async def page_after_cancel() -> str:
        async with durable_core.open(url) as store:
            await start(store, "order/1")
            await Worker(store).settle({"order": order})
            await cancel(store, "order/1", give_up="<charge>")
            await Worker(store).settle({"order": order_with_a_check})
            return (await ask(console(store), "/workflow?id=order/1")).text

    warning = "The cleanup has not seen '<charge>'"
    page = asyncio.run(page_after_cancel())
    assert "<charge>" not in page
    assert warning in html.unescape(page)
    shown = CliRunner().invoke(main, ["show", "order/1"], env={"DURABLE_URL": url})
    assert f"warning: {warning}" in shown.stdout
