"""The advice for a saga with `finish` depends on the side of that step on which the run stands."""

import asyncio
import json
from contextlib import suppress
from datetime import timedelta

import pytest
from desk import Desk, text_of
from outage import ONCE, Outage, commands_in

from asking import confirm
from durable_core import Finished
from durable_flow import Retry, Saga, StepFailed, workflow
from durable_flow.runtime import result, signal, start

HOUR = timedelta(hours=1)
HOURLY = Retry.forever(first=HOUR, most=HOUR)
CAVEATS = "stays done", "shield", "Do not fork", "nside a saga", "may be a refund", "cleanup step"
COMPLETE = ["charge", "ship", "invoice"]


class Checkout:
    """`bug` is the place at which the workflow function raises."""

    def __init__(self, shop, *down, bug="", has_courier=False, **of_invoice):
        self.shop, self.bug, self.has_courier, self.returns = shop, bug, has_courier, str
        self.of_invoice = of_invoice
        shop.down = {"courier", *down}

        @workflow
        async def checkout(run) -> object:
            return await self._check_out(run)

        shop.functions["checkout"] = checkout

    async def _check_out(self, run):
        call = self.shop.call
        self._reach("above")
        async with Saga(run) as saga:
            saga.undo("refund", call, "refund")
            await run.step("charge", call, "charge")
            self._reach("before")
            if self.has_courier:
                with suppress(StepFailed):
                    await saga.finish("courier", call, "courier", failures=(ConnectionError,))
            parcel = await saga.finish("ship", call, "ship", retry=HOURLY, returns=self.returns)
            self._reach("past")
            await run.step("invoice", call, "invoice", **self.of_invoice)
        return parcel

    def _reach(self, place):
        if place == self.bug:
            raise KeyError("address")


async def advice(shop, side):
    """Returns the commands of `show`, having checked that each view names the side."""
    found = json.loads(await shop.cli("show checkout/1 --json"))["recovery"]["point_of_no_return"]
    assert found["side"] == side
    shown = await shop.cli("show checkout/1 --full")
    page = text_of(await shop.page("workflow?id=checkout/1"))
    questions = [await shop.cli(f"{verb} checkout/1 --dry-run") for verb in ("cancel", "delete")]
    for said in shown, page, *questions:
        assert found["said"] in said
        assert [caveat for caveat in CAVEATS if caveat in said] == []
    assert "restore the code" not in shown
    assert "durable:begun" not in shown
    return commands_in(shown)


@pytest.mark.parametrize("which", ["checkout/1", "--all"])
async def test_a_misspelt_step_to_give_up_is_refused(outage, which):
    Checkout(outage, "ship")
    await outage.fail("checkout/1")
    before = dict(await outage.store.checkpointer.load("checkout/1"))
    refusal = await outage.cli(f"cancel {which} --give-up shipp --yes", exit_code=1)
    assert "its cancellation would wait for 'ship'" in refusal
    assert await outage.store.checkpointer.load("checkout/1") == before


async def test_giving_up_what_a_hidden_signal_holds_has_a_caution(outage):
    waits = {"pickup": "collected"}

    @workflow
    async def checkout(run) -> None:
        async with Saga(run) as saga:
            saga.undo("refund", outage.call, "refund")
            await run.step("charge", outage.call, "charge")
            await saga.finish_on(waits["pickup"], bool)

    outage.functions["checkout"] = checkout
    await outage.fail("checkout/1")
    await signal(outage.store, "checkout/1", "collected", True)
    waits.clear()
    await outage.do("cancel checkout/1 --yes")
    caution = "That runs the undos, although 'collected' may have come"
    assert caution in await outage.cli("show checkout/1")
    assert outage.done == ["charge"]
    assert caution in await outage.do("cancel checkout/1 --give-up 'undo: (blocked)' --yes")
    assert outage.done == ["charge", "refund"]


async def test_twin_an_undo_can_be_given_up_before_it_is_owed(outage):
    Checkout(outage, "ship")
    await outage.fail("checkout/1")
    await outage.do("cancel checkout/1 --give-up 'undo: refund' --yes")
    await outage.do("cancel checkout/1 --give-up ship --yes")
    assert outage.done == ["charge"]


@pytest.mark.parametrize(("choice", "done"), [(0, ["charge", "refund"]), (1, COMPLETE)])
async def test_a_repaired_run_before_that_point_is_undone_or_completed(outage, choice, done):
    checkout = Checkout(outage, bug="before")
    await outage.fail("checkout/1")
    commands = await advice(outage, "before")
    assert commands == ["cancel checkout/1", "retry checkout/1"]
    checkout.bug = ""
    await outage.do(f"{commands[choice]} --yes")
    assert outage.done == done


async def test_no_undo_is_promised_while_the_code_fails_above_the_block(outage):
    checkout = Checkout(outage, bug="before")
    await outage.fail("checkout/1")
    checkout.bug = "above"
    await outage.do("retry checkout/1")
    shown = await outage.cli("show checkout/1")
    assert "restore the code" in shown
    assert "point of no return" not in shown
    checkout.bug = "before"
    await outage.do("retry checkout/1")
    assert await advice(outage, "before")


@pytest.mark.parametrize(
    ("url", "is_plain", "is_cancelled"),
    [("sqlite", False, False), ("sqlite", True, True)],
    indirect=["url"],
)
async def test_a_supplied_parcel_completes_the_order(stored, is_cancelled):
    Checkout(stored, "ship")
    await stored.fail("checkout/1")
    if is_cancelled:
        await stored.do("cancel checkout/1 --yes")
    assert "cancel checkout/1" not in await advice(stored, "at")
    for flag in "", "--safe":
        assert "Nothing was recorded" in await stored.cli(f"supply checkout/1 ship null {flag}", 1)
    await stored.follow(await stored.cli("show checkout/1"), "supply")
    assert stored.done == ["charge", "invoice"]
    assert await result(stored.store, "checkout/1") == Finished("by hand")


async def test_the_page_records_a_parcel(outage):
    Checkout(outage, "ship")
    await outage.fail("checkout/1")
    page = await outage.page("workflow?id=checkout/1")
    assert 'action="supply"' in page
    assert 'action="fork"' not in page
    fields = {"workflow": "checkout/1", "step": "ship", "value": '"parcel 7"'}
    await confirm(outage.site, "/supply", fields, sec_fetch_site="same-origin")
    await outage.work()
    assert await result(outage.store, "checkout/1") == Finished("parcel 7")


@pytest.mark.parametrize("cancels_first", [False, True])
async def test_a_result_that_cannot_be_parsed_undoes_nothing(outage, cancels_first):
    checkout = Checkout(outage, "ship")
    await outage.fail("checkout/1")
    checkout.returns = int
    commands = ["supply checkout/1 ship parcel --text", "cancel checkout/1 --yes"]
    for command in reversed(commands) if cancels_first else commands:
        await outage.do(command)
    assert outage.done == ["charge"]
    assert "past its point of no return" in await outage.cli("show checkout/1")


async def test_a_child_takes_a_parcel_only_from_python(outage):
    Checkout(outage, "ship")

    async def order(run):
        return await run.child("buy", "checkout/1", returns=str)

    outage.functions["order"] = order
    await outage.fail("order/1")
    assert "durable supply" not in await outage.cli("show checkout/1")
    assert "may then compensate" in await outage.cli("supply checkout/1 ship parcel --text", 1)
    await outage.store.checkpointer.supply("checkout/1", "ship", "parcel")
    await outage.do("wake checkout/1")
    assert await result(outage.store, "order/1") == Finished("parcel")


@pytest.mark.parametrize("is_cancelled", [False, True])
async def test_a_step_that_is_given_up_takes_no_result_and_is_undone(outage, is_cancelled):
    Checkout(outage, "ship")
    await outage.fail("checkout/1")
    if is_cancelled:
        await outage.do("cancel checkout/1 --yes")
    (give_up,) = (one for one in await advice(outage, "at") if "--give-up" in one)
    assert "may have taken effect" in await outage.cli(f"{give_up} --yes")
    await outage.cli("supply checkout/1 ship parcel --text", 1)
    await outage.work()
    assert outage.done == ["charge", "refund"]
    assert "point of no return" not in await outage.cli("show checkout/1")


@pytest.mark.parametrize("has_courier", [False, True])
@pytest.mark.parametrize("bug", ["past", ""])
async def test_a_run_past_that_point_is_only_offered_a_retry(outage, bug, has_courier):
    checkout = Checkout(outage, "invoice", bug=bug, has_courier=has_courier, retry=ONCE)
    await outage.fail("checkout/1")
    assert await advice(outage, "past") == ["retry checkout/1"]
    checkout.bug, outage.down = "", set()
    await outage.do("retry checkout/1")
    assert outage.done == COMPLETE


async def test_the_fork_that_is_offered_past_that_point_ships_nothing(outage):
    Checkout(outage, "invoice", failures=(ConnectionError,))
    await outage.fail("checkout/1")
    (fork,) = (one for one in await advice(outage, "past") if one.startswith("fork"))
    outage.down.clear()
    assert "start a new run" not in await outage.do(fork)
    assert outage.done == COMPLETE


async def test_giving_up_a_later_step_undoes_nothing(outage):
    Checkout(outage, "invoice", retry=HOURLY)
    await outage.fail("checkout/1")
    await outage.do("cancel checkout/1 --yes")
    assert "undoes nothing" in await outage.do("cancel checkout/1 --give-up invoice --yes")
    assert outage.done == ["charge", "ship"]


@pytest.mark.parametrize(
    ("side", "said", "done"),
    [("before", "undoes its saga", ["charge", "refund"]), ("past", "goes on with", COMPLETE)],
)
async def test_a_retry_after_the_deadline_does_as_said(monkeypatch, side, said, done):
    desk = Desk(monkeypatch)
    shop = Outage(desk.store, "--app", "desk_store:opened")
    checkout = Checkout(shop, bug=side)
    await start(shop.store, "checkout/1", deadline=HOUR)
    await shop.work()
    desk.clock.advance(2 * HOUR)
    *_, retry = await advice(shop, side)
    assert f"a retry {said}" in await shop.cli("show checkout/1")
    checkout.bug = ""
    assert "may still complete the work" in await shop.do(f"{retry} --yes")
    assert shop.done == done


@pytest.mark.parametrize("is_in_flight", [False, True])
async def test_a_converted_saga_names_no_side_for_a_run_that_keeps_its_shield(outage, is_in_flight):
    async def ship_in_shield(run):
        await asyncio.shield(run.step("ship", outage.call, "ship"))

    @workflow
    async def checkout(run) -> None:
        is_new = is_converted and await run.patched("finish")
        async with Saga(run) as saga:
            saga.undo("refund", outage.call, "refund")
            await run.step("charge", outage.call, "charge")
            if has_bug:
                raise KeyError("address")
            await (saga.finish("ship", outage.call, "ship") if is_new else ship_in_shield(run))

    outage.functions["checkout"], outage.down = checkout, set()
    is_converted, has_bug = not is_in_flight, True
    await outage.fail("checkout/1")
    is_converted = True
    await outage.do("retry checkout/1")
    shown = await outage.cli("show checkout/1")
    assert ("a cancellation undoes it" in shown) != is_in_flight
    assert ("--give-up" in shown) == is_in_flight
    has_bug = False
    await outage.do(f"cancel checkout/1 --yes {'--give-up ship' if is_in_flight else ''}")
    assert outage.done == ["charge", "refund"]


async def test_cancel_says_that_the_rest_of_the_block_comes_first(outage):
    Checkout(outage, "invoice", retry=HOURLY)
    await outage.fail("checkout/1")
    assert "remain in its block come first" in await outage.do("cancel checkout/1 --yes")
    outage.down.clear()
    await outage.do("retry checkout/1")
    assert outage.done == COMPLETE


@pytest.mark.parametrize("is_refused", [False, True])
async def test_cancel_refers_to_a_retry_only_if_that_can_help(outage, is_refused):
    Checkout(outage, "invoice", failures=(ConnectionError,) if is_refused else ())
    await outage.fail("checkout/1")
    said = await outage.cli("cancel checkout/1 --dry-run")
    assert "without its remaining steps" in said
    assert ("retry it instead" in said) != is_refused


async def test_a_cancellation_is_said_to_wait_only_once_there_is_one(outage):
    Checkout(outage, "ship")
    await outage.fail("checkout/1")
    assert "a cancellation would wait for its answer" in await outage.cli("show checkout/1")
    await outage.do("cancel checkout/1 --yes")
    assert "a cancellation waits for its answer" in await outage.cli("show checkout/1")


@pytest.mark.parametrize(
    ("command", "row"),
    [
        ("""supply checkout/1 ship '"7"' --safe""", "supplied by hand after 3 failed attempts"),
        ("cancel checkout/1 --give-up ship --yes", "failed after 3 attempts"),
    ],
)
async def test_a_step_that_an_operator_has_ended_keeps_its_failures(desk, command, row):
    shop = Outage(desk.store, "--app", "desk_store:opened")
    Checkout(shop, "ship")
    await shop.fail("checkout/1")
    for _ in range(2):
        await desk.settle(shop.functions, HOUR)
    await shop.do(command)
    shown = await shop.cli("show checkout/1")
    page = text_of(await shop.page("workflow?id=checkout/1"))
    assert f"{row}: ConnectionError: cannot ship" in shown
    assert page.count("ConnectionError: cannot ship") == 3
    assert "interrupted" not in shown + page
