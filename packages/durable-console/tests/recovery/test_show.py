"""`durable show` prints an error once, and ends with the thing to do."""

import asyncio
import json
import re
from dataclasses import dataclass
from datetime import date, timedelta
from typing import Literal

import pytest
from desk import Desk, text_of
from outage import COUNTED, ONCE, commands_in

from durable_core import Cancelled, Finished, GiveUp
from durable_flow.runtime import Worker, result, start


@pytest.mark.parametrize(
    "message",
    ["no #7 <b>", "first\nthen: #7", "#7: a; b", "#7" + "x" * 5_000],
    ids=["plain", "lines", "colon", "long"],
)
@pytest.mark.parametrize("options", [{"retry": ONCE}, {}, {"failures": (OSError,)}])
@pytest.mark.parametrize("top", ["failing/1", "order/1", "in_group/1"])
async def test_the_text_of_an_error_is_printed_once(outage, top, options, message):
    async def fail() -> None:
        raise OSError(message)

    async def failing(run):
        await run.step("ship", fail, **options)

    async def in_group(run):
        async with asyncio.TaskGroup() as group:
            group.create_task(failing(run))

    outage.functions |= {"failing": failing, "in_group": in_group}
    await outage.fail(top, "failing/1")
    assert (await outage.cli(f"show {top}")).count("#7") == 1
    assert (await outage.cli(f"show {top} --full")).count("#7") > 1


async def test_twin_another_error_keeps_its_text(outage):
    outage.down.add("refund")
    await outage.fail("refunding/1")
    shown = await outage.cli("show refunding/1")
    assert "cannot ship" in shown
    assert "cannot refund" in shown


@pytest.mark.parametrize("top", ["declined/1", "order/1"])
async def test_a_declined_card_has_one_command(outage, top):
    async def declined(run):
        await run.step("charge", outage.call, "ship", failures=(ConnectionError,))

    outage.functions["declined"] = declined
    await outage.fail(top, "declined/1")
    shown = await outage.cli(f"show {top}")
    assert commands_in(shown) == [f"cancel {top}"]
    assert shown.endswith(f"durable cancel {top}\n")
    assert "durable fork" not in await outage.do(f"retry {top}")
    assert f"retry {top}" in commands_in(await outage.cli(f"show {top} --full"))
    actions = json.loads(await outage.cli(f"show {top} --json"))["recovery"]["actions"]
    assert {action["kind"] for action in actions} == {"cancel", "fork", "retry"}
    page = await outage.page(f"workflow?id={top}")
    assert page.index("To cancel it") < page.index("Other options") < page.index("Traceback")


async def test_a_result_of_the_wrong_type_needs_new_code_and_no_fork(outage):
    async def quote(run):
        await run.step("price", outage.call, "price", returns=int)

    outage.functions["quote"] = quote
    await outage.fail("quote/1")
    shown = await outage.cli("show quote/1")
    assert "fork" not in shown
    assert shown.endswith("only if its code has changed: durable retry quote/1\n")


async def test_a_lost_job_that_took_effect_is_cancelled(outage):
    async def payout(run):
        await run.step("run", outage.call, "pay", retry=COUNTED)

    outage.functions["payout"] = payout
    await outage.fail("payout/1", cut_off=["pay"])
    command = re.search("If it took effect.*: durable (.*)", await outage.cli("show payout/1"))[1]
    await outage.do(f"{command} --yes")
    assert (await outage.state("payout/1"), outage.done) == ("finished", ["pay"])


@dataclass
class Transfer:
    reference: str
    cents: int = 0


@pytest.mark.parametrize(
    ("returns", "words"),
    [
        (Transfer, 'an object with "reference"'),
        (str, "a text"),
        (date, "a date such as"),
        (Literal["sent", "on hold"], '"on hold"'),
        (list[int], "a list"),
    ],
)
async def test_the_type_to_supply_is_named(outage, returns, words):
    async def payout(run):
        await run.step("send", outage.call, "ship", at_most_once=True, returns=returns)

    outage.functions["payout"] = payout
    await outage.fail("payout/1")
    for said in (
        await outage.cli("show payout/1"),
        text_of(await outage.page("workflow?id=payout/1")),
        await outage.cli("supply --safe payout/1 send true", 1),
    ):
        assert words in said
        assert "receipt 7" not in said


@pytest.mark.parametrize("state", ["cancelled", "finished", "waiting", "failed"])
async def test_an_unknown_outcome_is_listed_in_any_state(outage, state):
    async def transfer(run):
        try:
            await run.step("debit", outage.call, "ship", at_most_once=True)
        except Exception:
            if state == "cancelled":
                raise
        await run.step("note", outage.call, "note")
        if state == "waiting":
            await run.awaiting("checked", bool)
        if state == "failed":
            raise GiveUp("later")

    outage.functions["transfer"] = transfer
    await outage.fail("transfer/1")
    if state == "cancelled":
        await outage.do("cancel transfer/1 --yes")
    shown = await outage.cli("show transfer/1")
    assert shown.startswith(f"transfer/1 {state}")
    assert re.search("^debit ", shown, re.M)
    for said in shown, await outage.page("workflow?id=transfer/1"):
        assert said.count("unknown outcome of step debit") == 1
        assert ("do by hand any cleanup" in said) == (state == "cancelled")


async def test_twin_a_step_that_runs_or_has_a_result_has_no_unknown_outcome(outage):
    await outage.fail("unknown/1")
    outage.hanging = {"pay"}
    await start(outage.store, "unknown/2")
    async with Worker(outage.store, grace=timedelta(0)).running(outage.functions):
        await asyncio.wait_for(outage.all_hang.wait(), 30)
        for workflow in "unknown/1", "unknown/2":
            shown = await outage.cli(f"show {workflow}")
            assert len(re.findall("^pay ", shown, re.M)) == 1
            assert "outcome" not in shown


@pytest.mark.parametrize(("way", "policy"), [("retry", ONCE), ("retry", None), ("fork", ONCE)])
async def test_a_retry_is_said_to_cancel_an_overdue_run(outage, monkeypatch, way, policy):
    async def order(run):
        try:
            await run.step("ship", outage.call, "ship", retry=policy)
        except Cancelled:
            await run.step("refund", outage.call, "refund")
            raise

    desk = Desk(monkeypatch)
    await start(desk.store, "order/1", deadline=timedelta(hours=1))
    await Worker(desk.store, retry=ONCE).settle([order])
    assert "deadline cancels" not in await desk.cli("show", "order/1")
    desk.clock.advance(timedelta(hours=2))
    outage.down.clear()
    assert "To retry it" not in await desk.cli("show", "order/1")
    for line in "show order/1", "retry order/1 --dry-run", "retry --all --dry-run":
        assert "Otherwise the deadline cancels it" in await desk.cli(*line.split())
    for path in "workflow?id=order/1", "failed", "bulk?action=retry":
        assert "Otherwise the deadline cancels it" in await desk.page(path)
    assert ("durable fork" in await desk.cli("show", "order/1", "--full")) == bool(policy)
    if way == "retry":
        assert "Otherwise the deadline cancels it" in await desk.cli("retry", "order/1", "--yes")
    else:
        _, fork = commands_in(await desk.cli("show", "order/1", "--full"))
        await desk.cli(*fork.split())
        await desk.cli("delete", "order/1", "--yes")
    await Worker(desk.store).settle([order])
    assert outage.done == ["refund" if way == "retry" else "ship"]


async def test_a_task_group_that_has_cancelled_a_child_is_ended_and_started_anew(outage):
    async def order(run):
        async with asyncio.TaskGroup() as group:
            child = f"waits/{run.workflow}"
            group.create_task(run.child("pay", child, returns=object, cancellable=True))
            group.create_task(run.child("ship", f"shipment/{run.workflow}", returns=object))

    outage.functions["order"] = order
    await outage.fail("order/1")
    assert "If it needs waits/order/1" in await outage.cli("show order/1")
    outage.down.clear()
    await outage.do("cancel order/1 --yes")
    assert (await outage.state("order/1"), outage.done) == ("finished", [])
    await outage.do("start order/2")
    await outage.do("answer waits/order/2 paid true")
    assert (await result(outage.store, "order/2"), outage.done) == (Finished(None), ["ship"])


async def test_the_command_of_the_log_leads_to_one_payment(outage, caplog):
    await outage.fail("lost/1", cut_off=["pay"])
    command = re.search("you decide: durable (.*)", caplog.text)[1]
    await outage.follow(await outage.cli(command), "supply")
    assert (await outage.state("lost/1"), outage.done) == ("finished", ["pay"])


async def test_all_overdue_children_are_counted(outage, monkeypatch):
    async def batch(run):
        await run.children(
            "send", "shipment", range(3), returns=object, deadline=timedelta(hours=1)
        )

    desk = Desk(monkeypatch)
    await start(desk.store, "batch/1")
    await Worker(desk.store).settle({**outage.functions, "batch": batch})
    desk.clock.advance(timedelta(hours=2))
    assert "To retry it" not in await desk.cli("show", "batch/1")
    for line in "show batch/1", "retry batch/1":
        assert re.search("3 workflows, .* deadline cancels them", await desk.cli(*line.split()))


async def test_a_payment_that_is_declined_after_an_outage_is_a_condition(outage):
    async def payment(run):
        await run.awaiting("go", bool)
        await run.step("charge", outage.call, "charge", failures=(ConnectionError,))

    async def order(run):
        paid = run.child("pay", "payment/1", returns=object)
        await asyncio.gather(paid, run.step("ship", outage.call, "ship", retry=ONCE))

    outage.functions |= {"payment": payment, "order": order}
    outage.down.add("charge")
    await outage.fail("order/1")
    await outage.do("answer payment/1 go true")
    shown = await outage.cli("show order/1")
    assert re.search("If it needs payment/1.*: durable cancel order/1", shown)
    assert "it can do without payment/1: durable retry" in shown


async def test_the_parent_names_the_unknown_outcome_of_a_cancelled_child(outage):
    await outage.fail("order/1", "unknown/1", cut_off=["pay"])
    await outage.do("cancel unknown/1 --yes")
    assert "unknown/1 has an unknown outcome of step pay" in await outage.cli("show order/1")


async def test_an_overdue_run_with_parallel_steps_is_offered_no_fork(outage, monkeypatch):
    desk = Desk(monkeypatch)
    await start(desk.store, "beside/1", deadline=timedelta(hours=1))
    await Worker(desk.store).settle(outage.functions)
    desk.clock.advance(timedelta(hours=2))
    shown = await desk.cli("show", "beside/1", "--full")
    assert commands_in(shown) == ["retry beside/1"]


async def test_wake_says_that_a_delay_stays(outage):
    await start(outage.store, "empty/1", delay=timedelta(hours=1))
    assert "does not shorten a delay" in await outage.do("wake empty/1")
    assert await outage.state("empty/1") == "sleeping"


async def test_no_cancellation_is_promised_where_a_shield_may_complete_the_work(outage, desk):
    async def order(run):
        await run.step("charge", outage.call, "charge")
        await asyncio.shield(run.step("ship", outage.call, "ship"))

    await start(desk.store, "order/1", deadline=timedelta(hours=1))
    await desk.settle([order], retry=ONCE)
    desk.clock.advance(timedelta(hours=2))
    for said in await desk.cli("show", "order/1"), await desk.page("workflow?id=order/1"):
        assert "may still complete the work" in said
        assert not re.search("only cancels|it as cancelled", said)
    outage.down.clear()
    await desk.cli("retry", "order/1", "--yes")
    await desk.settle([order])
    assert outage.done == ["charge", "ship"]


async def test_the_command_to_answer_names_an_id_with_a_control_character(desk):
    async def order(run):
        await run.awaiting("paid", bool)

    await start(desk.store, "order/a\tb")
    await desk.settle([order])
    assert r"durable answer $'order/a\x09b' paid" in await desk.cli("show", "order/a\tb")
