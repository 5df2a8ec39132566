"""The commands and the pages say what a saga owes, has left out, or keeps."""

import asyncio
import json
import sys
from contextlib import suppress
from datetime import timedelta

import pytest
from desk import text_of
from outage import ONCE, commands_in

from durable_console.doctor import examined
from durable_flow import GiveUp, Retry, Saga, Undone

HOUR = timedelta(hours=1)
FOREVER = Retry(HOUR, HOUR, attempts=sys.maxsize)
OWED = "owes 'undo: refund', 'undo: release'"
STAYS_DONE = "a step without an undo stays done"


def add_checkout(shop, last):
    """Adds a saga that ends with `await last(run)`, and returns it."""

    async def checkout(run):
        async with Saga(run) as saga:
            saga.undo("release", shop.call, "release", retry=ONCE, optional=True)
            saga.undo("refund", shop.call, "refund")
            await run.step("charge", shop.call, "charge")
            await last(run)

    shop.functions["checkout"] = checkout
    return checkout


def ship(shop, **options):
    return lambda run: run.step("ship", shop.call, "ship", **options)


async def views(shop, workflow="checkout/1"):
    return await shop.cli(f"show {workflow}"), text_of(await shop.page(f"workflow?id={workflow}"))


@pytest.mark.parametrize(
    ("url", "is_plain", "top"),
    [("sqlite", True, "checkout/1"), ("sqlite", False, "order/1")],
    indirect=["url"],
)
async def test_a_run_that_has_failed_inside_its_block_names_the_owed_undos(stored, top):
    add_checkout(stored, ship(stored))
    await stored.fail(top, "checkout/1")
    lines = f"delete {top}", f"cancel {top}", "delete --all"
    questions = [await stored.cli(f"{line} --dry-run") for line in lines]
    for said in *await views(stored, top), *questions:
        assert OWED in said
        assert STAYS_DONE in said
        assert "may not run" not in said
    await stored.do(f"cancel {top} --yes")
    assert stored.done == ["charge", "refund", "release"]
    assert "owes" not in await stored.cli("show checkout/1")


async def test_twin_a_retry_that_completes_the_block_leaves_nothing_owed(outage):
    add_checkout(outage, ship(outage))
    await outage.fail("checkout/1")
    cancel, retry = commands_in(await outage.cli("show checkout/1"))
    assert cancel == "cancel checkout/1"
    outage.down.clear()
    await outage.do(retry)
    assert "saga" not in await outage.cli("show checkout/1")


@pytest.mark.parametrize("has_failed", [True, False])
async def test_fork_advises_no_deletion_of_a_run_that_may_be_in_a_saga(outage, has_failed):
    add_checkout(outage, ship(outage) if has_failed else outage.functions["waits"])
    await outage.fail("checkout/1")
    page = await outage.page("workflow?id=checkout/1")
    assert 'action="fork"' not in page if has_failed else "Do not fork inside a saga" in page
    said = await outage.do("fork checkout/1 checkout/2 --before charge")
    assert "durable delete" not in said
    assert "cancel both it and checkout/2" in said
    assert (OWED in said) == has_failed
    await outage.do("cancel --all --yes")
    assert outage.done.count("charge") == outage.done.count("refund") == 2


async def test_an_optional_undo_that_was_left_out_is_named(outage):
    add_checkout(outage, ship(outage, retry=ONCE))
    outage.down.add("release")
    await outage.fail("checkout/1")
    for said in await views(outage):
        assert "without 'undo: release'" in said
        assert "cannot release" in said


async def test_a_cancelled_run_says_that_its_saga_had_completed(outage):
    checkout = add_checkout(outage, outage.functions["empty"])

    async def then_waits(run):
        await checkout(run)
        await run.awaiting("rated", bool)

    outage.functions["checkout"] = then_waits
    await outage.fail("checkout/1")
    await outage.do("cancel checkout/1 --yes")
    for said in await views(outage):
        assert "Its saga had completed" in said


async def test_a_shielded_step_is_no_cleanup_and_may_have_taken_effect(outage):
    add_checkout(outage, lambda run: asyncio.shield(ship(outage, retry=FOREVER)(run)))
    await outage.fail("checkout/1")
    await outage.do("cancel checkout/1 --yes")
    give_up = "cancel checkout/1 --give-up ship"
    assert give_up in commands_in(await outage.cli("show checkout/1"))
    assert "cleanup" not in await outage.do("cancel checkout/1 --yes")
    questions = [await outage.cli(f"{line} --dry-run") for line in (give_up, "delete checkout/1")]
    for said in *await views(outage), *questions:
        assert "may have taken effect" in said
        for wrong in "cleanup step", "cleanup 'ship'", "may be a refund", str(sys.maxsize):
            assert wrong not in said
    assert "'ship' begins no further attempt" in await outage.do(f"{give_up} --yes")
    assert outage.done == ["charge", "refund", "release"]
    assert "cleanup step" not in await outage.cli("show checkout/1")


class RefusedError(GiveUp):
    pass


@pytest.mark.parametrize("raised", [None, GiveUp, RefusedError, KeyError])
async def test_an_undone_saga_needs_a_new_id_whatever_its_handler_raises(outage, raised):
    checkout = add_checkout(outage, ship(outage, retry=ONCE))

    async def handled(run):
        try:
            await checkout(run)
        except Undone:
            if raised is None:
                raise
            raise raised("not shipped") from None

    outage.functions["checkout"] = handled
    await outage.fail("checkout/1")
    shown, page = await views(outage)
    assert shown.count("cannot ship") == 1
    assert "To retry it" not in shown
    command = "retry checkout/1" if raised is KeyError else "cancel checkout/1"
    assert commands_in(shown) == [command]
    again = await outage.cli("start checkout/1"), await outage.cli("delete checkout/1 --dry-run")
    for said in shown, page, *again:
        assert "under a new id" in said


@pytest.mark.parametrize("raised", [GiveUp, ValueError])
async def test_a_charge_that_raises_in_its_own_handler_is_not_called_a_refund(outage, raised):
    async def pay() -> None:
        try:
            await outage.call("ship")
        except ConnectionError as error:
            raise raised("declined") from error

    add_checkout(outage, lambda run: run.step("pay", pay))
    await outage.fail("checkout/1")
    assert "may be a refund" not in await outage.cli("cancel checkout/1 --dry-run")


async def test_a_caution_names_the_undos_of_a_child_and_no_internal_key(outage):
    add_checkout(outage, ship(outage, retry=ONCE))
    await outage.fail("order/1", "checkout/1")
    await outage.do("cancel checkout/1 --yes")
    shown = await outage.cli("show order/1")
    assert "'undo: refund'" in shown
    assert "durable:undo" not in shown


async def test_code_that_fails_above_an_open_saga_is_to_be_restored_first(outage):
    add_checkout(outage, ship(outage))
    await outage.fail("checkout/1")
    assert "restore the code" not in await outage.cli("show checkout/1")
    outage.functions["checkout"] = outage.functions["gives_up"]
    await outage.do("retry checkout/1")
    for said in *await views(outage), await outage.cli("cancel checkout/1 --dry-run"):
        assert "restore the code" in said


async def test_a_failed_shielded_step_is_given_up_with_the_first_cancellation(outage):
    add_checkout(outage, lambda run: asyncio.shield(ship(outage)(run)))
    await outage.fail("checkout/1")
    outage.down.clear()
    await outage.do("cancel checkout/1 --give-up ship --yes")
    assert outage.done == ["charge", "refund", "release"]


@pytest.mark.parametrize("option", ["--give-up ship", ""])
async def test_a_repaired_saga_does_not_begin_its_shielded_step(outage, option):
    options = {}
    add_checkout(outage, lambda run: asyncio.shield(ship(outage, retry=options["retry"])(run)))
    await outage.fail("checkout/1")
    for said in *await views(outage), await outage.cli("cancel checkout/1 --dry-run"):
        assert "it may run even if it has not begun" in said
    options["retry"] = FOREVER
    outage.down.clear()
    await outage.do(f"cancel checkout/1 {option} --yes")
    assert outage.done == ["charge", "refund", "release"]


async def test_a_result_of_its_type_completes_a_shielded_step_that_keeps_failing(outage):
    add_checkout(outage, lambda run: asyncio.shield(ship(outage, retry=FOREVER)(run)))
    await outage.fail("checkout/1")
    await outage.do("cancel checkout/1 --yes")
    assert "The last step keeps failing" in await outage.cli("supply checkout/1 ship null", 1)
    await outage.store.checkpointer.supply("checkout/1", "ship", "parcel 7")
    await outage.do("wake checkout/1")
    assert (await outage.state("checkout/1"), outage.done) == ("finished", ["charge"])


async def test_a_run_that_has_got_past_its_failure_owes_nothing(outage):
    async def ships_and_waits(run):
        await ship(outage)(run)
        await run.awaiting("delivered", bool)

    add_checkout(outage, ships_and_waits)
    await outage.fail("checkout/1")
    outage.down.clear()
    await outage.do("retry checkout/1")
    assert "owes" not in await outage.cli("show checkout/1")
    assert "kept-saga" not in await outage.page("workflow?id=checkout/1")
    assert OWED in await outage.cli("delete checkout/1 --dry-run")


async def test_the_offer_of_a_fork_says_that_a_failed_attempt_may_have_taken_effect(outage):
    await outage.fail("reversed_shipment/1")
    for said in await views(outage, "reversed_shipment/1"):
        assert "new idempotency keys: check first whether 'move 1' took effect" in said
    assert "new idempotency keys" in await outage.do("retry reversed_shipment/1")
    forked = await outage.follow(await outage.cli("show reversed_shipment/1"), "fork")
    assert "the fork repeats that" in forked


async def test_the_first_action_for_a_script_completes_the_saga(outage):
    add_checkout(outage, ship(outage))
    await outage.fail("checkout/1")
    actions = json.loads(await outage.cli("show checkout/1 --json"))["recovery"]["actions"]
    assert [one["kind"] for one in actions] == ["retry", "cancel"]


@pytest.mark.parametrize(
    "url",
    [
        "sqlite",
        pytest.param("postgres", marks=pytest.mark.slow),
        pytest.param("redis", marks=pytest.mark.slow),
    ],
    indirect=True,
)
async def test_the_lists_name_an_undo_that_a_finished_run_has_left_out(stored):
    checkout = add_checkout(stored, ship(stored, retry=ONCE))

    async def handled(run):
        with suppress(Undone):
            await checkout(run)

    stored.functions["checkout"] = handled
    await stored.fail("checkout/1")
    stored.down.add("release")
    await stored.fail("checkout/2")
    lists = [await stored.cli(line) for line in ("list", "list --stuck", "runs checkout")]
    notes = [one.said for one in await examined(stored.store) if one.verdict == "note"]
    for said in *lists, " ".join(notes):
        assert "Do by hand: 'undo: release' of checkout/2." in said
    for said in await views(stored, "checkout/2"):
        assert "Do by hand: 'undo: release'." in said


async def fail_at_the_refund(shop):
    async def checkout(run):
        async with Saga(run) as saga:
            saga.undo("release", shop.call, "release")
            saga.undo("refund", shop.call, "refund", retry=Retry.forever(first=HOUR, most=HOUR))
            await run.step("charge", shop.call, "charge")
            raise GiveUp("sold out")

    shop.functions["checkout"] = checkout
    shop.down.add("refund")
    await shop.fail("checkout/1")


async def test_a_safe_retry_skips_the_backoff_of_an_undo(outage):
    await fail_at_the_refund(outage)
    assert "checkout/1 retrying" in await outage.cli("show checkout/1")
    assert outage.done == ["charge"]
    outage.down.clear()
    await outage.do("retry checkout/1")
    assert outage.done == ["charge", "refund", "release"]


@pytest.mark.parametrize("which", ["checkout/1", "--all"])
async def test_giving_up_an_undo_without_its_prefix_is_refused(outage, which):
    await fail_at_the_refund(outage)
    before = dict(await outage.store.checkpointer.load("checkout/1"))
    refusal = await outage.cli(f"cancel {which} --give-up refund --yes", exit_code=1)
    assert await outage.store.checkpointer.load("checkout/1") == before
    command = "cancel checkout/1 --give-up 'undo: refund'"
    assert command in refusal
    await outage.do(f"{command} --yes")
    assert outage.done == ["charge", "release"]


async def test_an_undo_that_was_given_up_is_listed(outage):
    await fail_at_the_refund(outage)
    await outage.do("cancel checkout/1 --give-up 'undo: refund' --yes")
    to_do = "Do by hand: 'undo: refund' of checkout/1"
    assert to_do in await outage.cli("list")
    assert any(to_do in finding.said for finding in await examined(outage.store))


@pytest.mark.parametrize("which", ["checkout/1", "--all"])
async def test_a_name_that_resembles_that_of_a_shielded_step_gets_a_warning(outage, which):
    async def checkout(run):
        await asyncio.shield(ship(outage, retry=FOREVER)(run))

    outage.functions["checkout"] = checkout
    await outage.fail("checkout/1")
    said = await outage.cli(f"cancel {which} --give-up shipp --dry-run")
    assert "is 'ship', and not 'shipp'" in said


async def test_twin_a_step_with_the_name_of_its_undo_can_be_given_up(outage):
    async def checkout(run):
        async with Saga(run) as saga:
            saga.undo("ship", outage.call, "recall")
            await asyncio.shield(ship(outage, retry=FOREVER)(run))

    outage.functions["checkout"] = checkout
    await outage.fail("checkout/1")
    await outage.do("cancel checkout/1 --yes")
    await outage.do("cancel checkout/1 --give-up ship --yes")
    assert outage.done == ["recall"]
