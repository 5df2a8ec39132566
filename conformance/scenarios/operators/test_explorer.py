"""The explorer finds the product's offers, and the faults of sagas that only look right."""

import asyncio
from dataclasses import replace
from functools import partial

import pytest

from conformance.scenarios.operators.command import START, Command
from conformance.scenarios.operators.desk import Desk
from conformance.scenarios.operators.fates import DIES, DOWN, WORKS
from conformance.scenarios.operators.library import children, cleanups, sagas, steps
from conformance.scenarios.operators.move import play
from conformance.scenarios.operators.offers import commands_for, forms_in, printed_in
from conformance.scenarios.operators.search import Search
from conformance.scenarios.operators.services import step
from conformance.scenarios.stories.library.shared import ONCE
from durable_core import StepFailed
from durable_flow import workflow
from durable_flow.runtime import Run


def test_the_log_and_show_and_the_console_are_each_understood():
    family = cleanups.child_in_a_cleanup
    started = play(family, None, START, {})
    state = play(family, started, Command.parse("cancel order/1"), {"lookup": DOWN}).after
    give_up = Command.parse("cancel order/1 --give-up repay")
    assert give_up in printed_in("\n".join(state.world.log["order/1"]))
    assert give_up in printed_in(state.shown["order/1"])
    assert give_up in forms_in("order/1", Desk(state.memory).page_of("order/1"))


def test_retry_and_supply_are_played_with_and_without_their_checks():
    family = children.at_most_once
    state = play(family, None, START, {"ship": DIES}).after
    played = {str(command) for command in commands_for(family, state)}
    for line in "retry order/1", "retry --all":
        assert {line, f"{line} --force"} <= played
    assert {"supply parcel/1 ship null", "supply parcel/1 ship null --safe"} <= played


def test_a_warning_excuses_no_strict_family():
    family = steps.flag_and_finally
    assert next(Search(family).faults()).limitation
    assert not next(Search(replace(family, is_strict=True)).faults()).limitation


async def ship_in_a_bare_gather(run) -> None:
    async def pack_and_ship() -> None:
        await step(run, "pack")
        await step(run, "label")
        await step(run, "ship b", retry=ONCE)

    await asyncio.gather(step(run, "ship a", retry=ONCE), pack_and_ship())


async def ship_in_a_child_that_fails(run) -> None:
    await run.child("send", children.shipment, 1)


@workflow
async def silent_child(run: Run) -> bool:
    return await sagas.attempt(sagas.ship(run))


async def ship_in_a_silent_child(run) -> bool:
    return await run.child("send", silent_child, 1)


SHIPS, OWES = "ships after the refund", "neither shipped nor refunded"
WRONG_SAGAS = {
    "the refund has few attempts": (sagas.order_with_except(sagas.ship, refund_retry=ONCE), OWES),
    "nothing catches GiveUp": (
        sagas.order_with_finally(partial(sagas.ship_in_branches, caught=StepFailed), caught=()),
        SHIPS,
    ),
    "a branch fails": (sagas.order_with_except(ship_in_a_bare_gather), SHIPS),
    "a child fails": (sagas.order_with_except(ship_in_a_child_that_fails), "refunds a shipped"),
}


def is_found_in(order, complaint):
    fates = {**sagas.FATES, "charge": WORKS}
    family = replace(
        sagas.saga_of_steps, workflows=[order, children.shipment, silent_child], fates=fates
    )
    return any(complaint in fault.complaint for fault in Search(family).faults())


@pytest.mark.slow
@pytest.mark.parametrize(("order", "complaint"), WRONG_SAGAS.values(), ids=WRONG_SAGAS)
def test_a_wrong_saga_is_found(order, complaint):
    assert is_found_in(order, complaint)


@pytest.mark.slow
def test_twin_a_child_that_returns_its_give_up_ships_no_refunded_order():
    """RUN-CAUGHT-RETURN"""
    assert not is_found_in(sagas.order_with_finally(ship_in_a_silent_child), SHIPS)
