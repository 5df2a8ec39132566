"""Chapters 7 to 10 and 12 of the guide print what they show, and their programs survive faults."""

import itertools
import os
import re
import shlex
import subprocess
import sys
from contextlib import suppress
from datetime import timedelta
from pathlib import Path

import pytest

from durable_conformance.testing import simulate
from durable_flow import Finished, NotAsked
from examples.tests.chapters import chapter, shop_after
from examples.tests.redelivery import NO_FAULTS
from examples.tests.terminal import follow, pattern

MINUTE, HOUR, DAY = timedelta(minutes=1), timedelta(hours=1), timedelta(days=1)
SERVICES = ("price_of", "send_mail", "reserve", "charge", "ship", "take_back", "pay_out")

# An order that is refused early calls no service.
may_not_ship = pytest.mark.filterwarnings("ignore:no step has called services")
with_and_without_faults = pytest.mark.parametrize(
    "skip",
    [pytest.param(NO_FAULTS, id="plain"), pytest.param([], id="faults", marks=pytest.mark.slow)],
)


def under_faults(*case):
    """Returns a case whose last argument, `skip`, leaves out no fault."""
    return pytest.param(*case, [], marks=pytest.mark.slow)


@pytest.fixture
def shop(at_root, tmp_path):
    with shop_after(12, tmp_path) as files:
        yield files


@pytest.fixture
def shell(shop, monkeypatch):
    monkeypatch.setenv("DURABLE_URL", "sqlite:///shop.db")
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.delenv("PYTEST_ADDOPTS", raising=False)


def blocks(number, language):
    text = chapter(number).read_text("utf-8")
    found = re.findall(rf"^```{language}\n(.*?)^```", text, re.DOTALL | re.MULTILINE)
    assert found
    return found


def output_of(command):
    return subprocess.run(shlex.split(command), capture_output=True, text=True, timeout=600).stdout


def effects_of(sim, shop, *modules):
    """Lets faults strike the services that the modules import, and returns what those do."""
    shop.services.done.clear()
    fake = sim.service(shop.services, raises=TimeoutError)
    for module, name in itertools.product(modules, SERVICES):
        if hasattr(module, name):
            setattr(module, name, getattr(fake, name))
    return shop.services.done.values()


@pytest.mark.slow
@pytest.mark.parametrize("number", [7, 8, 9])
def test_a_chapter_prints_what_it_shows(shell, number):
    for block in blocks(number, "console"):
        follow(block)


async def test_only_a_refused_item_lacks_its_price(shop):
    catalogue = shop.catalogue.catalogue

    async def scenario(sim):
        await catalogue.start(sim.store, 1, ["tea", "unicorn"])
        assert await sim.run(until=catalogue.id(1)) == Finished([300, None])

    await simulate(scenario, [catalogue], skip=NO_FAULTS, fail_on_io=True)


@with_and_without_faults
async def test_an_import_counts_the_prices_of_its_catalogues(shop, skip):
    catalogue, import_all = shop.catalogue.catalogue, shop.imports.import_all

    async def scenario(sim):
        effects_of(sim, shop, shop.catalogue)
        await import_all.start(sim.store, 1, [["tea"], ["unicorn", "jam"]])
        assert await sim.run(until=import_all.id(1)) == Finished(2) or sim.cancelled

    await simulate(scenario, [catalogue, import_all], skip=skip, fail_on_io=True)


@with_and_without_faults
async def test_each_customer_gets_one_mail_of_a_campaign(shop, skip):
    campaign = shop.campaigns.campaign

    async def scenario(sim):
        mails = effects_of(sim, shop, shop.campaigns)
        await campaign.start(sim.store, 1, ["ada", "bob"])
        await sim.run(until=campaign.id(1))
        assert sorted(mails) == ["mail to ada: New teas", "mail to bob: New teas"] or sim.cancelled

    await simulate(scenario, [campaign], skip=skip, fail_on_io=True)


@with_and_without_faults
async def test_a_carrier_that_is_down_or_refuses_is_left_out(shop, skip):
    cheapest = shop.offers.cheapest

    async def offer_of(carrier: str) -> int:
        if carrier == "down":
            raise ConnectionError
        if carrier == "no":
            raise shop.services.Declined
        return 100 * len(carrier)

    async def scenario(sim):
        began = sim.clock.now()
        await cheapest.start(sim.store, 1, ["down", "no", "express"])
        ended = await sim.run(until=cheapest.id(1))
        if skip:
            assert (ended, sim.clock.now() - began < 2 * MINUTE) == (Finished(700), True)
        assert ended in (Finished(700), Finished(None)) or sim.cancelled

    shop.offers.offer_of = offer_of
    await simulate(scenario, [cheapest], skip=skip, fail_on_io=True)


@pytest.mark.parametrize(
    ("module", "is_in_stock", "skip"),
    [
        *itertools.product(["preorders", "checked_preorders"], [True, False, None], [NO_FAULTS]),
        under_faults("preorders", True),
        under_faults("checked_preorders", None),
    ],
)
async def test_a_preorder_is_shipped_or_refunded(shop, skip, is_in_stock, module):
    preorder = getattr(shop, module).preorder

    async def scenario(sim):
        effects = effects_of(sim, shop, getattr(shop, module))
        await preorder.start(sim.store, 1, shop.orders.Order("ada", "jam", 400))
        if is_in_stock is not None:
            await preorder.signal(sim.store, 1, "in stock", is_in_stock)
        is_shipped = await sim.run(until=preorder.id(1)) == Finished("shipped")
        assert list(effects) == (["charge ada 400", "ship jam"] if is_shipped else [])
        assert is_shipped == bool(is_in_stock) or sim.cancelled

    await simulate(scenario, [preorder], skip=skip, fail_on_io=True)


@pytest.mark.parametrize(
    ("events", "reply"),
    [
        ("", "cancelled"),
        ("work", "cancelled"),
        ("work stock", "cancelled"),
        ("work stock work", "too late"),
    ],
)
async def test_a_customer_hears_cancelled_only_after_the_refund(shop, events, reply):
    preorder = shop.preorders.preorder

    async def scenario(sim):
        effects = effects_of(sim, shop, shop.preorders)
        assert await shop.cancelling.cancel_order(sim.store, 1) == "unknown order"
        await preorder.start(sim.store, 1, shop.orders.Order("ada", "jam", 400))
        for event in events.split():
            if event == "work":
                await sim.run(until=HOUR)
            else:
                await preorder.signal(sim.store, 1, "in stock", True)
        assert await shop.cancelling.cancel_order(sim.store, 1) in ("pending", reply)
        for _ in range(2):
            await sim.run(until=DAY)
            assert await shop.cancelling.cancel_order(sim.store, 1) == reply
        assert list(effects) == ([] if reply == "cancelled" else ["charge ada 400", "ship jam"])

    shop.cancelling.timedelta = lambda seconds: timedelta()  # no worker runs while it waits
    await simulate(scenario, [preorder], skip=NO_FAULTS)


@may_not_ship
@pytest.mark.parametrize(
    ("paid_after", "skip"), [(HOUR, NO_FAULTS), (3 * DAY, NO_FAULTS), under_faults(HOUR)]
)
async def test_an_invoice_is_shipped_or_called_off(shop, skip, paid_after):
    order = shop.invoices.invoiced_order

    async def scenario(sim):
        effects, called_off = effects_of(sim, shop, shop.invoices), set()

        async def call_off_payment(order_id: str) -> None:
            called_off.add(order_id)

        shop.invoices.call_off_payment = sim.service(call_off_payment, raises=TimeoutError)
        await order.start(sim.store, 1, "tea")
        await sim.run(until=paid_after)
        with suppress(NotAsked):
            await order.signal(sim.store, 1, "paid", True)
        await sim.run(until=order.id(1))
        assert (list(effects), called_off) in [(["ship tea"], set()), ([], {order.id(1)})]
        assert bool(effects) == (paid_after == HOUR) or sim.cancelled

    await simulate(scenario, [order], skip=skip, fail_on_io=True)


async def test_a_repeated_click_spends_once_and_gets_its_first_reply(shop):
    wallets = shop.wallets
    spend, wallet = wallets.spend, wallets.wallet

    async def scenario(sim):
        for deposit in range(2):  # the second would cover the refused click
            await wallet.send(sim.store, "ada", wallets.Deposit(900), once=deposit)
            assert await spend(sim.store, "ada", 500, "click-1") == "paid"
            assert await spend(sim.store, "ada", 100, "click-1") == "conflict"
            assert await spend(sim.store, "ada", 500, "click-2") == "not enough credit"
            await sim.run(until=3 * DAY)
        assert await wallet.state(sim.store, "ada") == wallets.Wallet(1300)

    await simulate(scenario, [wallet], fail_on_io=True)


@with_and_without_faults
async def test_a_deposit_moves_the_expiry_and_an_empty_wallet_has_none(shop, skip):
    wallet, deposit, spend = shop.expiry.wallet, shop.wallets.Deposit, shop.wallets.Spend

    async def scenario(sim):
        mails = effects_of(sim, shop, shop.jobs)
        for customer in "ada", "bob":
            await wallet.send(sim.store, customer, deposit(900), once="first")
        await sim.run(until=300 * DAY)
        await wallet.send(sim.store, "ada", deposit(100), once="second")
        await wallet.send(sim.store, "bob", spend(900), once="second")
        await sim.run(until=364 * DAY)
        assert not mails
        await sim.run(until=2 * DAY)
        assert (await wallet.state(sim.store, "ada")).cents == 0
        assert list(mails) == ["mail to ada: 1000 cents have expired"] or (
            sim.cancelled and not mails
        )

    await simulate(scenario, [wallet, shop.jobs.mail], skip=skip, fail_on_io=True)


@with_and_without_faults
@pytest.mark.parametrize("customer", ["ada", "bob"])
async def test_a_withdrawal_is_paid_once_or_comes_back(shop, skip, customer):
    wallets, pay_out = shop.payouts, shop.services.pay_out

    async def scenario(sim):
        shop.services.done.clear()
        shop.services.pay_out = sim.service(pay_out, raises=TimeoutError)
        messages = wallets.Deposit(900), *map(wallets.Withdraw, [200, -500, 901])
        for _ in range(2):  # the second time, each is a late repeat
            for number, message in enumerate(messages):
                await wallets.wallet.send(sim.store, customer, message, once=number)
            await sim.run(until=2 * DAY)
        state, paid = await wallets.wallet.state(sim.store, customer), len(shop.services.done)
        if sim.cancelled and state.pending:
            assert (state.cents, list(state.pending.values())) == (700, [200])
        else:
            assert (state, paid) == (wallets.Wallet(900 - 200 * paid), int(customer == "ada"))

    await simulate(scenario, [wallets.wallet, wallets.pay], skip=skip, fail_on_io=True)


@may_not_ship
@pytest.mark.parametrize(
    ("item", "cents", "skip"),
    [
        ("tea", 300, NO_FAULTS),
        ("piano", 300, NO_FAULTS),
        ("tea", 901, NO_FAULTS),
        under_faults("tea", 300),
    ],
)
async def test_credit_is_spent_exactly_if_the_order_ships(shop, skip, item, cents):
    wallet, order = shop.wallets.wallet, shop.credit.credit_order

    async def scenario(sim):
        parcels = effects_of(sim, shop, shop.credit)
        await wallet.send(sim.store, "ada", shop.wallets.Deposit(900), once="deposit")
        for _ in range(2):  # the second is a late repeat
            await order.start(sim.store, 1, shop.orders.Order("ada", item, cents))
            await sim.run(until=2 * DAY)
        assert (await wallet.state(sim.store, "ada")).cents == 900 - cents * len(parcels)
        assert len(parcels) == int((item, cents) == ("tea", 300)) or sim.cancelled

    await simulate(scenario, [wallet, order], skip=skip, fail_on_io=True)


@pytest.mark.slow
@pytest.mark.parametrize("block", blocks(10, "console"), ids=lambda block: block.split()[3])
def test_the_tests_of_chapter_10_pass(shell, block):
    command, shown = block.removeprefix("$ ").splitlines()
    assert re.search(f"^{shown.removesuffix('…')}", output_of(command), re.MULTILINE)


@pytest.mark.slow
def test_a_refund_below_the_charge_gives_the_message_of_chapter_10(shell):
    file = Path("orders.py")
    file.write_text(
        re.sub(r'( +saga\.undo\("refund".*\n)((?: +await run.*\n)+)', r"\2\1", file.read_text())
    )
    (shown,) = blocks(10, "text")
    assert shown in output_of("pytest test_orders.py -k ada-tea")


@pytest.mark.slow
def test_chapter_12_deploys_the_patch_and_replay_refuses_the_step_without_it(shell):
    output_of("python cancelling.py")  # leaves the cancelled preorder of chapter 8
    check, deploy = blocks(12, "console")
    follow(check)

    file = Path("checked_preorders.py")
    patched = file.read_text()
    file.write_text(patched.replace('await run.patched("fraud check")', "True"))
    printed = output_of(check.splitlines()[-2].removeprefix("$ "))
    shown = blocks(12, "text")[0]
    for line in shown.splitlines():
        assert re.search(pattern(line), printed), printed
    file.write_text(patched)

    *commands, counting = deploy.split("$ ")[1:]
    for command in commands:  # `follow` would stop the worker at its first line
        output_of(command.splitlines()[0])
    follow(f"$ {counting}")


async def test_only_an_order_that_starts_after_the_deploy_gets_the_fraud_check(shop):
    old, new = shop.preorders.preorder, shop.checked_preorders.preorder
    order = shop.orders.Order("mallory", "jam", 400)

    async def scenario(sim):
        effects = effects_of(sim, shop, shop.preorders, shop.checked_preorders)
        await old.start(sim.store, 1, order)
        await sim.run(until=HOUR)
        sim.functions = [new]
        await new.start(sim.store, 2, order)
        for number in 1, 2:
            await new.signal(sim.store, number, "in stock", True)
        await sim.run(until=DAY)
        assert await new.result(sim.store, 1) == Finished("shipped")
        assert list(effects) == ["charge mallory 400", "ship jam"]

    await simulate(scenario, [old], skip=NO_FAULTS, fail_on_io=True)
