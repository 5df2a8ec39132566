"""A batch with failed children can be finished by following `durable show`."""

import asyncio
import re
from contextlib import suppress
from dataclasses import dataclass
from decimal import Decimal

import pytest
from batch_shop import SHAPES, Billing
from desk import text_of
from outage import Outage, commands_in

import durable_core
import durable_flow.runtime
from durable_core import Finished, GiveUp, StepFailed
from durable_flow import Saga
from durable_flow.runtime import result, start


@dataclass
class Receipt:
    number: int
    total: Decimal


@pytest.mark.parametrize(
    ("shape", "size"),
    [("children", 12), ("gathered", 12), pytest.param("children", 120, marks=pytest.mark.slow)],
)
async def test_the_advice_finishes_a_batch_with_declined_children(outage, shape, size):
    billing = Billing(outage, declined=[3, 7], down=range(5, size))
    await outage.fail(f"{shape}/1", size)
    billing.down.clear()
    verbs = await billing.follow_advice(f"{shape}/1")
    assert set(verbs) == {"retry", "cancel", "supply"}
    assert sorted(billing.charged) == [n for n in range(size) if n not in (3, 7)]
    expected = [0 if n in (3, 7) else n for n in range(size)]
    assert await result(outage.store, f"{shape}/1") == Finished(expected)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("url", "shape"),
    [("sqlite", "gathered"), ("postgres", "children"), ("redis", "gathered")],
    indirect=["url"],
)
async def test_the_advice_for_many_failed_children_on_each_store(url, shape):
    size = 60
    async with durable_core.open(url) as store:
        shop = Outage(store, "--store", url)
        billing = Billing(shop, declined=[0, size - 1], down=range(size))
        await shop.fail(f"{shape}/1", size)
        shown = await shop.cli(f"show {shape}/1")
        assert re.findall(r"^(\d+) children have failed like \S+ (\w+)", shown, re.M) == [
            (str(size * 3 // 4 - 1), "ConnectionError"),
            (str(size // 4 - 1), "TimeoutError"),
            ("2", "DeclinedError"),
        ]
        billing.down.clear()
        await billing.follow_advice(f"{shape}/1")
        assert await result(store, f"{shape}/1") == Finished([*range(size - 1), 0])
    assert sorted(billing.charged) == list(range(1, size - 1))


@pytest.mark.parametrize("where", ["step", "function"])
async def test_a_child_that_gives_up_again_is_not_retried_forever(outage, where):
    async def check(number: int) -> None:
        if number == 1:
            raise GiveUp("declined")

    async def invoice(run):
        number = await run.input(int)
        await (run.step("charge", check, number) if where == "step" else check(number))
        return number

    billing = Billing(outage)
    outage.functions["invoice"] = invoice
    await outage.fail("children/1", 3)
    assert await billing.follow_advice("children/1") == ["retry", "cancel", "supply", "retry"]


async def fail_in_turn(billing, top, size, invoice=None):
    """Lets the first child fail its parent, and the others only afterwards."""

    async def held_back(run):
        if run.workflow != "invoice/0":
            await run.awaiting("go", bool)
        return await (invoice or billing.invoice)(run)

    shop = billing.shop
    shop.functions["invoice"] = held_back
    await shop.fail(top, size)
    for number in range(1, size):
        await durable_flow.runtime.answer(shop.store, f"invoice/{number}", "go", True)
    await shop.work()
    billing.down.clear()


async def test_twin_a_retry_leaves_a_late_failure_to_the_handler_of_its_branch(outage):
    billing = Billing(outage, down=range(12))

    async def bill(run, number):
        with suppress(*[StepFailed] if number else []):
            await run.child(f"bill {number}", f"invoice/{number}", number, returns=int)

    async def tolerant(run):
        await asyncio.gather(*(bill(run, number) for number in range(12)))

    outage.functions["tolerant"] = tolerant
    await fail_in_turn(billing, "tolerant/1", 12)
    await outage.do("retry tolerant/1")
    assert (await outage.state("tolerant/1"), billing.charged) == ("finished", [0])


@pytest.mark.slow
@pytest.mark.parametrize("url", ["sqlite"], indirect=True)
async def test_a_late_failure_of_a_batch_takes_a_result(stored):
    billing = Billing(stored, declined=[0, 7], down=range(12))
    await fail_in_turn(billing, "gathered/1", 12)
    await billing.follow_advice("gathered/1")
    assert sorted(billing.charged) == [n for n in range(1, 12) if n != 7]


async def test_a_late_failure_of_a_few_children_takes_a_result_after_a_retry(outage):
    await fail_in_turn(Billing(outage, down=range(2)), "gathered/1", 2)
    assert "out of reach" in await outage.cli("show gathered/1")
    await outage.do("delete invoice/1 --yes")
    supply = "supply --safe gathered/1 'bill 1' 0"
    assert "no result yet" in await outage.cli(supply, 1)
    for command in "retry gathered/1", supply, "retry gathered/1":
        await outage.do(command)
    assert await result(outage.store, "gathered/1") == Finished([0, 0])


async def test_twin_a_late_child_that_has_refunded_is_a_caution(outage):
    billing = Billing(outage, down=range(12))

    async def invoice(run):
        is_refunding = run.workflow == "invoice/5"
        await (outage.functions["refunding"] if is_refunding else billing.invoice)(run)

    await fail_in_turn(billing, "gathered/1", 12, invoice)
    outage.down.clear()
    assert "'refund' of invoice/5" in await outage.do("retry --all --yes")
    assert outage.done == ["refund"]


@pytest.mark.parametrize("is_parallel", [True, False])
async def test_twin_a_failure_that_the_parent_has_handled_is_not_retried(outage, is_parallel):
    billing = Billing(outage, down=[0, 11])

    async def bill(run, number):
        with suppress(*[StepFailed] if number == 0 else []):
            return await run.child(f"bill {number}", f"invoice/{number}", number, returns=int)
        return await run.step("waive", outage.call, "waive")

    async def tolerant(run):
        if is_parallel:
            return await asyncio.gather(*(bill(run, number) for number in range(12)))
        return [await bill(run, number) for number in range(12)]

    async def invoice(run):
        if run.workflow == "invoice/11":
            await run.awaiting("go", bool)
        return await billing.invoice(run)

    outage.functions |= {"tolerant": tolerant, "invoice": invoice}
    await outage.fail("tolerant/1")
    await outage.do("answer invoice/11 go true")
    billing.down.clear()
    await outage.do("retry tolerant/1")
    assert await outage.state("tolerant/1") == "finished"
    assert 0 not in billing.charged


@pytest.mark.parametrize("ending", ["cancel", "delete"])
@pytest.mark.parametrize("size", [3, pytest.param(60, marks=pytest.mark.slow)])
async def test_a_call_takes_a_result_once_its_child_has_ended(outage, size, ending):
    billing = Billing(outage, declined=[1], down=[2])
    await outage.fail("children/1", size)
    billing.down.clear()
    supply = "supply --safe children/1 'bill 1' 1"
    assert "first cancel it" in await outage.cli(supply, 1)
    await outage.do(f"{ending} {await billing.id_of(1)} --yes")
    assert "a whole number" in text_of(await outage.page("workflow?id=children/1"))
    assert commands_in(await outage.do(supply)) == ["retry children/1"]
    assert 2 not in billing.charged
    assert "has a result already" in await outage.cli(supply, 1)
    await outage.do("retry children/1")
    assert await result(outage.store, "children/1") == Finished(list(range(size)))


@pytest.mark.parametrize("shape", SHAPES)
@pytest.mark.parametrize(
    ("returned", "wrong", "right"),
    [
        ("paid", "null", '"by hand"'),
        (None, "1", "null"),
        (Receipt(1, Decimal(2)), '{"number": 1}', '{"number": 1, "total": "0"}'),
    ],
)
async def test_a_result_is_compared_with_those_of_the_siblings(
    outage, shape, returned, wrong, right
):
    billing = Billing(outage, declined=[1], down=[0])
    billing.result_of = lambda _: returned
    await outage.fail(f"{shape}/1", 2)
    billing.down.clear()
    await outage.do(f"retry {shape}/1")
    await outage.do(f"delete {await billing.id_of(1)} --yes")
    assert "is refused" in await outage.cli(f"supply --safe {shape}/1 'bill 1' '{wrong}'", 1)
    await outage.cli(f"supply --safe {shape}/1 'bill 1' '{right}'")


async def test_the_result_of_an_only_child_is_said_to_be_unchecked(outage):
    await outage.fail("order/1", "shipment/1")
    await outage.do("delete shipment/1 --yes")
    assert "not checked" in await outage.follow(await outage.cli("show order/1"), "supply")
    await outage.do("retry order/1")
    assert await result(outage.store, "order/1") == Finished("by hand")


@pytest.mark.parametrize("ending", ["cancel", "delete"])
async def test_a_cleanup_goes_on_without_its_failed_child(outage, ending):
    await outage.fail("returnable/1", "shipment/1")
    await outage.do("cancel returnable/1 --yes")
    await outage.do(f"{ending} shipment/1 --yes")
    await outage.do("supply --safe returnable/1 deliver null")
    await outage.do("retry returnable/1")
    assert (await result(outage.store, "returnable/1")).cancelled


@pytest.mark.parametrize("ending", ["cancel", "delete"])
async def test_a_child_that_was_ended_before_any_failure_takes_no_result(outage, ending):
    await outage.fail("order/1", "waits/1")
    await outage.do(f"{ending} waits/1 --yes")
    assert "without having failed" in await outage.cli("supply order/1 deliver null", 1)
    outage.functions["order"] = outage.functions["tolerant_order"]
    await outage.do("retry order/1")
    assert await result(outage.store, "order/1") == Finished(None)


@pytest.mark.parametrize("size", [2, pytest.param(60, marks=pytest.mark.slow)])
@pytest.mark.parametrize("name", ["by_hand", "by_saga"])
async def test_twin_a_compensated_call_takes_no_result(outage, name, size):
    billing = Billing(outage, declined=[1])

    async def by_hand(run):
        try:
            await billing.children(run)
        except StepFailed:
            await run.step("refund", outage.call, "refund")
            raise

    async def by_saga(run):
        async with Saga(run) as saga:
            saga.undo("refund", outage.call, "refund")
            await billing.children(run)

    outage.functions |= {"by_hand": by_hand, "by_saga": by_saga}
    await outage.fail(f"{name}/1", size)
    await outage.do(f"delete {await billing.id_of(1)} --yes")
    assert "durable supply" not in await outage.cli(f"show {name}/1 --full")
    assert "Nothing was recorded" in await outage.cli(f"supply {name}/1 'bill 1' 1", 1)


@pytest.mark.parametrize("is_in_batch", [False, True])
async def test_twin_no_retry_is_advised_that_ships_beside_a_declined_payment(outage, is_in_batch):
    Billing(outage, declined=[0])

    async def basket(run):
        number = await run.input(int)
        await asyncio.gather(
            run.child("pay", f"invoice/{number}", number, returns=object),
            run.child("ship", f"shipment/{number}", returns=object),
        )

    async def baskets(run):
        await run.children("basket", "basket", [0, 1], returns=object)

    outage.functions |= {"basket": basket, "baskets": baskets}
    top = "baskets/1" if is_in_batch else "basket/1"
    await outage.fail(top, 0)
    (command,) = commands_in(await outage.cli(f"show {top}"))
    assert command.startswith("show basket/" if is_in_batch else "cancel basket/1")


@pytest.mark.parametrize("refunds", [1, 3])
async def test_twin_children_that_refund_for_a_step_are_a_caution(outage, refunds):
    async def order(run):
        try:
            await run.step("ship", outage.call, "ship")
        finally:
            await asyncio.gather(
                *(run.child(f"refund {n}", f"empty/{n}", returns=object) for n in range(refunds))
            )

    outage.functions["order"] = order
    await outage.fail("order/1")
    assert "does not undo 'refund 0'" in await outage.cli("retry order/1", 1)


async def test_a_sibling_whose_start_is_recorded_after_a_failure_is_no_caution(outage, monkeypatch):
    billing = Billing(outage, down=range(3))
    checkpointer = type(outage.store.checkpointer)
    supply, has_failed = checkpointer.supply, asyncio.Event()

    async def slow_supply(self, workflow, key, value):
        if workflow == "invoice/2":
            await asyncio.wait_for(has_failed.wait(), 30)
        return await supply(self, workflow, key, value)

    monkeypatch.setattr(checkpointer, "supply", slow_supply)
    await start(outage.store, "gathered/1", 3)
    async with (
        asyncio.timeout(30),
        durable_flow.runtime.Worker(outage.store).running(outage.functions),
    ):
        for failed in 2, 4:
            while (await outage.store.counts())["failed"] < failed:  # noqa: ASYNC110
                await asyncio.sleep(0.01)
            has_failed.set()
    billing.down.clear()
    assert commands_in(await outage.cli("show gathered/1")) == ["retry gathered/1"]


@pytest.mark.slow
async def test_a_family_that_is_too_large_for_a_page_has_the_safe_retry(outage):
    billing = Billing(outage, down=range(220))
    await outage.fail("children/1", 220)
    (form,) = re.findall(r'action="revive">.*?</form>', await outage.page("workflow?id=children/1"))
    assert 'name="force"' not in form
    shown = await outage.cli(f"show {await billing.id_of(7)}")
    assert commands_in(shown) == ["retry children/1"]


@pytest.mark.slow
async def test_many_children_are_listed_only_on_request(outage):
    billing = Billing(outage, down=range(60))

    async def refunded(run):
        try:
            await billing.gathered(run)
        finally:
            await run.step("refund", outage.call, "refund")

    outage.functions["refunded"] = refunded
    await outage.fail("refunded/1", 60)
    assert "57 more children" in await outage.cli("show refunded/1")
    for flag in "--full", "--values":
        assert len(re.findall("^bill ", await outage.cli(f"show refunded/1 {flag}"), re.M)) == 60
    assert "left out invoice/" not in await outage.cli("retry --all --yes")
    assert (await outage.cli("retry --all --dry-run")).count("left out invoice/") == 60


async def test_a_few_children_may_be_one_order_so_going_on_has_a_condition(outage):
    Billing(outage, declined=[1])
    await outage.fail("gathered/1", 3)
    shown = await outage.cli("show gathered/1")
    assert commands_in(shown) == ["cancel gathered/1", "cancel invoice/1"]
    assert "If the other children are of no use without invoice/1" in shown
    await outage.do("cancel invoice/1 --yes")
    assert "Only if the work of invoice/1 is done" in await outage.cli("show gathered/1")


async def test_branches_that_ship_after_their_children_are_no_batch(outage):
    billing = Billing(outage, declined=[9])

    async def invoice(run):
        if run.workflow == "invoice/9":
            await run.awaiting("go", bool)
        return await billing.invoice(run)

    async def order(run, number):
        await run.child(f"pay {number}", f"invoice/{number}", number, returns=int)
        await run.step(f"ship {number}", outage.call, "send")

    async def orders(run):
        await asyncio.gather(*(order(run, number) for number in range(10)))

    outage.functions |= {"invoice": invoice, "orders": orders}
    await outage.fail("orders/1")
    await outage.do("answer invoice/9 go true")
    assert commands_in(await outage.cli("show orders/1")) == ["cancel orders/1"]


@pytest.mark.parametrize("size", [3, pytest.param(60, marks=pytest.mark.slow)])
async def test_no_fork_is_advised_that_repeats_finished_children(outage, size):
    billing = Billing(outage, down=[0, 1])

    async def locked(run):
        try:
            await billing.children(run)
        finally:
            await run.step("unlock", outage.call, "unlock")

    outage.functions["locked"] = locked
    await outage.fail("locked/1", size)
    shown = await outage.cli("show locked/1")
    assert "durable fork" not in shown
    billing.down.clear()
    await outage.follow(shown, "retry")
    assert await outage.state("locked/1") == "finished"
    assert sorted(billing.charged) == list(range(size))


async def test_the_cause_of_several_children_is_printed_once(outage):
    billing = Billing(outage, declined=[0], down=[1, 2, 3])
    await outage.fail("children/1", 4)
    assert (await outage.cli("show children/1")).count("no bank") == 1
    assert "covers this one" not in await outage.cli(f"show {await billing.id_of(1)}")


async def test_no_fork_is_advised_that_repeats_the_steps_of_failed_siblings(outage):
    billing = Billing(outage, down=[0, 1])

    async def invoice(run):
        await run.step("reserve", outage.call, "reserve")
        await billing.invoice(run)

    async def locked(run):
        try:
            await billing.children(run)
        finally:
            await run.step("unlock", outage.call, "unlock")

    outage.functions |= {"invoice": invoice, "locked": locked}
    await outage.fail("locked/1", 2)
    assert "durable fork" not in await outage.cli("show locked/1")


async def test_the_sibling_of_a_declined_child_refers_to_its_parent(outage):
    billing = Billing(outage, declined=[0], down=[1])
    await outage.fail("children/1", 2)
    assert commands_in(await outage.cli(f"show {await billing.id_of(1)}")) == ["show children/1"]
