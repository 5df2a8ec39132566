"""The commands on a split store, which has no catalog."""

import asyncio
import json
import sys
from datetime import timedelta
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from durable_conformance.memory import Memory, MemoryDurable
from durable_console._cli import main
from durable_core import Finished, Retry, StepFailed
from durable_flow.runtime import Worker, result, revive, start
from durable_split import SplitDurable

NOW, HOUR = timedelta(0), timedelta(hours=1)


@pytest.fixture
def command(monkeypatch):
    memory = Memory()

    def split():
        whole = MemoryDurable(memory=memory)
        return SplitDurable(whole.checkpointer, whole.scheduler)

    async def fill():
        store = split()
        for workflow in ("done", "broken", "busy"):
            await store.arrive(workflow, "input", "tea")
        done, broken, busy = await store.begin(NOW, HOUR, limit=3)
        await store.checkpointer.record(busy.holder, "brew", "a pot")
        await store.finish(done, "served")
        await store.fail(broken, "no water", None)

    asyncio.run(fill())
    monkeypatch.setitem(sys.modules, "split_shop", SimpleNamespace(store=split))
    return lambda *words: CliRunner().invoke(main, [*words, "--app", "split_shop:store"])


def test_show_tells_what_the_records_know(command):
    assert command("show", "done").output.startswith("done finished\n")
    assert command("show", "broken").output.startswith("broken failed: no water\n")
    busy = command("show", "busy", "--values").output
    assert busy.startswith("busy unfinished")
    assert "a pot" in busy
    assert json.loads(command("show", "busy", "--json").output)["state"] == "unfinished"
    assert "there is no workflow other" in command("show", "other").output


def test_show_follows_a_failed_child_with_count_lost(command):
    async def pay() -> None:
        raise ConnectionError("declined")

    async def payout(run):
        await run.step("pay", pay, retry=Retry(attempts=1, count_lost=True))

    async def payroll(run):
        await run.child("payout", "payout/1", returns=object)

    async def fail():
        store = sys.modules["split_shop"].store()
        await start(store, "payroll/1")
        await Worker(store).settle([payroll, payout])

    asyncio.run(fail())
    shown = command("show", "payroll/1")
    assert shown.exit_code == 0
    assert "declined" in shown.output


@pytest.mark.parametrize("refunds", [False, True])
def test_show_advises_to_supply_a_lost_payment_only_if_nothing_has_compensated(command, refunds):
    is_paying = asyncio.Event()

    async def pay() -> None:
        is_paying.set()
        await asyncio.Event().wait()

    async def refund() -> None: ...

    async def payout(run):
        try:
            await run.step("pay", pay, retry=Retry(attempts=1, count_lost=True))
        except StepFailed:
            if refunds:
                await run.step("refund", refund)
            raise

    async def lose_the_payment():
        store = sys.modules["split_shop"].store()
        await start(store, "payout/1")
        async with Worker(store, grace=NOW).running([payout]):
            await is_paying.wait()
        async with Worker(store).running([payout]):
            assert await result(store, "payout/1", wait=timedelta(minutes=2)) is not None

    asyncio.run(lose_the_payment())
    shown = command("show", "payout/1").output
    (advice,) = [line for line in shown.splitlines() if "supply('payout/1', 'pay'" in line]
    condition = " and nothing has compensated" if refunds else ""
    assert f"If it took effect{condition}, record the result of 'pay'" in advice
    assert ("A retry does not undo 'refund'" in shown) is refunds
    assert ("`revive` with `force=True`" in advice) is refunds

    async def follow_the_advice():
        store = sys.modules["split_shop"].store()
        await store.checkpointer.supply("payout/1", "pay", None)
        assert await revive(store, "payout/1", force=refunds)
        async with Worker(store).running([payout]):
            return await result(store, "payout/1", wait=timedelta(minutes=2))

    assert asyncio.run(follow_the_advice()) == Finished(None)


def test_other_commands_name_the_protocol(command):
    refused = command("list")
    assert refused.exit_code == 1
    assert "durable_core.contract.Catalog" in refused.output
