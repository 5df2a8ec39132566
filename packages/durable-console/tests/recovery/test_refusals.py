"""The CLI and the pages refuse an unsafe retry, and offer `--force` and `--dismiss`."""

import asyncio
from datetime import timedelta

import pytest
from desk import Desk
from outage import commands_in

from durable_core import Retry, Worker, result, send, start

HOUR = timedelta(hours=1)

pytestmark = pytest.mark.usefixtures("new_engine")


async def fail(outage, *arguments):
    await outage.fail(*arguments)
    outage.down.clear()


async def test_a_retry_after_a_refund_is_refused_and_force_asks_first(outage):
    await fail(outage, "refunding/1")
    assert "it has run 'refund' since its failure" in await outage.cli("retry refunding/1", 1)
    for line, exit_code in ("--force", 1), ("--force --dry-run", 0):
        assert "runs 'ship' again" in await outage.cli(f"retry refunding/1 {line}", exit_code)
    assert await outage.state("refunding/1") == "failed"
    await outage.follow(await outage.cli("show refunding/1"), "retry")
    assert (await outage.state("refunding/1"), outage.done) == ("finished", ["refund", "ship"])


async def test_force_contradicts_safe(outage):
    assert "contradicts" in await outage.cli("retry refunding/1 --force --safe", 2)


async def test_a_bulk_retry_leaves_out_what_is_refused_and_a_child_to_its_parent(outage):
    await outage.fail("order/1", "shipment/1")
    await fail(outage, "refunding_order/2", "shipment/2")
    said = await outage.do("retry --all --yes")
    assert "retried 2 workflows; left out 2" in said
    assert "left out shipment/2: its parent refunding_order/2" in said
    assert (await outage.state("order/1"), outage.done) == ("finished", ["refund", "ship"])


async def test_a_forced_bulk_retry_says_what_it_would_repeat(outage):
    await outage.fail("refunding/1")
    await fail(outage, "shipment/1")
    said = await outage.cli("retry --all --force --dry-run")
    assert said.count("--force runs") == 1
    assert "retried 2 workflows" in await outage.do("retry --all --force --yes")
    assert outage.done == ["refund", "ship", "ship"]


async def test_the_advice_for_a_child_is_its_parent(outage):
    await fail(outage, "order/1", "shipment/1")
    assert "Retry the parent" in await outage.cli("retry --safe shipment/1", 1)
    assert commands_in(await outage.cli("show shipment/1")) == ["retry order/1 --safe"]


async def test_the_advice_for_a_parent_names_the_child_that_needs_force(outage):
    await fail(outage, "order/1", "refunding/1")
    assert "retry refunding/1 --force" in commands_in(await outage.cli("show order/1"))


@pytest.mark.parametrize("selection", ["refunding/1", "--state failed"])
async def test_only_dismiss_ends_a_workflow_that_has_refunded(outage, selection):
    await fail(outage, "refunding/1")
    assert "cancel refunding/1 --dismiss" in commands_in(await outage.cli("show refunding/1"))
    assert "it stays failed" in await outage.do("cancel refunding/1 --yes")
    assert await outage.state("refunding/1") == "failed"
    await outage.do(f"cancel {selection} --dismiss --yes")
    assert ((await result(outage.store, "refunding/1")).cancelled, outage.done) == (
        True,
        ["refund"],
    )


@pytest.mark.parametrize(("form", "done"), [("revive", ["refund", "ship"]), ("cancel", ["refund"])])
async def test_the_page_has_a_button_for_each(monkeypatch, outage, form, done):
    desk = Desk(monkeypatch)
    await start(desk.store, "refunding/1")
    await desk.settle(outage.functions, retry=Retry(attempts=1))
    outage.down.clear()
    advice = (await desk.page("workflow?id=refunding/1")).partition('id="recovery"')[2]
    await desk.submit(advice, form)
    await desk.settle(outage.functions)
    assert (await result(desk.store, "refunding/1")) is not None
    assert outage.done == done


async def test_a_supplied_result_after_a_refund_needs_force(outage):
    await outage.fail("unknown_refunding/1", cut_off=["pay"])
    said = await outage.do("supply unknown_refunding/1 pay --text paid")
    assert await outage.state("unknown_refunding/1") == "failed"
    await outage.follow(said, "retry")
    assert await outage.state("unknown_refunding/1") == "finished"
    assert outage.done == ["pay", "refund"]


@pytest.mark.parametrize("is_in_background", [False, True])
@pytest.mark.parametrize("command", ["retry", "wake"])
async def test_a_command_ends_the_workers_backoff_and_no_message_does(
    outage, command, is_in_background
):
    async def feed(run):
        shipping = asyncio.create_task(run.step("ship", outage.call, "ship"))
        await (run.awaiting("closed", bool) if is_in_background else shipping)

    worker = Worker(outage.store, retry=Retry(first=HOUR, most=HOUR))
    await start(outage.store, "feed/1")
    await worker.settle({"feed": feed})
    outage.down.clear()
    await send(outage.store, "feed/1", "news")
    await worker.settle({"feed": feed})
    for said in await outage.cli("show feed/1"), await outage.cli("list"):
        assert "cannot ship" in said
    assert not outage.done
    await outage.cli(f"{command} feed/1")
    await worker.settle({"feed": feed})
    assert outage.done == ["ship"]
