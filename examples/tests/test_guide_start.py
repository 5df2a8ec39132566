"""The workflows of the reference on replay and the low-level API, and of llms.txt."""

import asyncio
import re
from datetime import timedelta

import pytest

from durable_conformance.testing import crash_everywhere
from durable_flow import Run, workflow
from durable_flow.graph import Node, compute
from examples.tests.pages import GUIDE, Page


@pytest.fixture(autouse=True)
def folder(at_root, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize(("answers", "said"), [({"paid": True}, "shipped"), ({}, "released")])
async def test_a_race_survives_a_crash(answers, said):
    async def ship() -> str:
        return "shipped"

    async def release_stock() -> str:
        return "released"

    @workflow
    async def order(run: Run) -> str:
        paid = asyncio.create_task(run.awaiting("paid", bool))
        expired = asyncio.create_task(run.sleep("expired", timedelta(days=3)))
        done, pending = await asyncio.wait([paid, expired], return_when=asyncio.FIRST_COMPLETED)
        for task in pending:
            task.cancel()
        winner = paid if paid in done else expired
        winner.result()
        if winner is paid:
            return await run.step("ship", ship)
        return await run.step("release", release_stock)

    assert (await crash_everywhere(order, answers, explore=True)).value == said


def test_the_low_level_programs_print_their_results(capsys):
    Page("../reference/low-level-api")
    Page("../implementers/your-own-queue")
    assert capsys.readouterr().out == "Finished(value='offer for Ada')\n"


async def test_the_graph_survives_a_crash():
    async def sales(shop: str) -> int:
        return 12

    async def report(north: int, south: int) -> str:
        return f"{north + south} sold"

    async def inventory(run: Run) -> str:
        north, south = Node("north", sales, "Milan"), Node("south", sales, "Bari")
        return await compute(run, Node("report", report, north, south))

    assert (await crash_everywhere(inventory)).value == "24 sold"


@pytest.mark.slow
async def test_the_check_for_signals_during_steps_accepts_the_campaign():
    def check(ended):
        if "stop" in ended.arrived_during:
            assert ended.steps[-1] == ended.arrived_during["stop"]

    campaign = Page("parallel")["campaign"]
    addresses = ["ada", "bob", "eve"]
    await crash_everywhere(
        campaign, {"stop": True}, value=addresses, during_steps=True, check=check
    )


@pytest.mark.slow
def test_what_coding_agents_read_runs():
    text = (GUIDE.parent / "llms.txt").read_text()
    blocks = re.findall(r"^```python\n(.*?)^```", text, re.DOTALL | re.MULTILINE)
    exec("\n".join(blocks), {"__name__": "__main__"})
