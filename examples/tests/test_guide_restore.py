"""The guides' loops, messages and numbered runs across a restore: each effect happens once."""

import re
from datetime import timedelta
from uuid import uuid4

import pytest

from durable_flow import Again, Finished, Run, serve, workflow
from examples.tests.backups import RedisKeys, SqliteFile, postgres_database
from examples.tests.pages import FormerRecipes, Page
from examples.tests.test_senders_are_tested import sources

ON_SERVERS = [pytest.param(kind, marks=pytest.mark.slow) for kind in ("postgres", "redis")]
on_each_store = pytest.mark.parametrize("shop", ["sqlite", *ON_SERVERS], indirect=True)


@pytest.fixture(params=["sqlite"])
def shop(request, tmp_path):
    if request.param == "sqlite":
        yield SqliteFile(tmp_path)
    elif request.param == "redis":
        yield RedisKeys(request.getfixturevalue("own_redis").url)
    else:
        with postgres_database(request.getfixturevalue("shared_postgres")) as database:
            yield database


class Service:
    """Is outside the store, and drops a repeated key."""

    def __init__(self):
        self.requests = 0
        self._by_key = {}

    @property
    def effects(self):
        return list(self._by_key.values())

    async def call(self, value: object, key: str) -> None:
        self.requests += 1
        self._by_key.setdefault(key, value)


def page_with_service(name, function):
    page, service = Page(name), Service()
    page[function] = service.call
    return page, service


@workflow
async def other_work(run: Run) -> None:
    """A shop is never idle, so what runs again after a restore has other fencing tokens."""


@on_each_store
async def test_a_subscription_charges_each_month_once(shop):
    page, bank = page_with_service("loops", "charge")

    async def charge_three_months(customer: str, key: str) -> None:
        if len(months) == 3:
            raise page["Declined"]
        months.append(key)
        await bank.call(customer, key)

    months = []
    page.update(charge=charge_three_months, timedelta=lambda days: timedelta(0))
    workflows = [page["subscription"], other_work]
    async with shop.running(workflows) as (store, _):
        await page["subscribe"](store, page["Contract"](uuid4(), "ada"))
    shop.back_up()
    async with shop.running(workflows) as (store, work):
        await other_work.start(store, 1, ahead=timedelta(hours=1))
        await work()
    shop.restore()
    months.clear()
    async with shop.running(workflows) as (store, work):
        await work()
        assert await page["subscription"].result(store, "ada#1") == Finished("declined")
    assert (bank.requests, bank.effects) == (6, ["ada"] * 3)


async def test_a_lost_subscription_that_is_repeated_with_its_contract_is_charged_once(shop):
    page, bank = page_with_service("loops", "charge")
    contract = page["Contract"](uuid4(), "ada")

    async def subscribe():
        async with shop.running([page["subscription"]]) as (store, work):
            assert await page["subscribe"](store, contract) == "subscribed"
            await work()

    async with shop.running([other_work]) as (store, _):
        await other_work.start(store, 1)
    shop.back_up()
    await subscribe()
    shop.restore()
    await subscribe()
    assert (bank.requests, bank.effects) == (2, ["ada"])


async def test_a_new_subscription_with_the_number_of_a_lost_one_is_charged(shop):
    page, bank = page_with_service("loops", "charge")

    async def subscribe_and_leave():
        async with shop.running([page["subscription"]]) as (store, work):
            assert await page["subscribe"](store, page["Contract"](uuid4(), "ada")) == "subscribed"
            await work()
            await page["unsubscribe"](store, "ada")
            await work()
            return await page["subscription"].current(store, "ada")

    await subscribe_and_leave()
    shop.back_up()
    lost = await subscribe_and_leave()
    shop.restore()
    assert await subscribe_and_leave() == lost
    assert bank.effects == ["ada"] * 3


async def test_each_rent_is_booked_once(shop):
    page, books = page_with_service("messages", "book_rent")

    async def pay(*months):
        async with shop.running([page["rent"]]) as (store, work):
            for month in months:
                for lease in 7, 8:
                    await page["rent"].start(store, lease, 1)
                    await page["rent_paid"](store, lease, month, 100 * lease + month)
                    await work()

    await pay(1)
    shop.back_up()
    await pay(2, 3, 4)
    shop.restore()
    await pay(3, 2, 4, 5)
    assert sorted(books.effects) == [701, 702, 703, 704, 705, 801, 802, 803, 804, 805]


@on_each_store
@pytest.mark.parametrize("name", ["basket", "in_order"])
async def test_a_new_message_counts_and_a_lost_one_is_not_applied_twice(shop, name):
    page, service = FormerRecipes(), Service()
    page["reserve"] = page["apply_event"] = service.call

    async def send(*texts):
        async with shop.running([page[name]]) as (store, work):
            for text in texts:
                if name == "basket":
                    await page["basket"].start(store, 1)
                    await page["add_item"](store, 1, text, f"request {text}")
                else:
                    await page["on_event"](store, 1, page["Event"](f"event {text}", text))
                await work()

    await send("kept")
    shop.back_up()
    await send("lost")
    shop.restore()
    await send("new", "lost")
    assert (service.requests, service.effects) == (4, ["kept", "lost", "new"])


async def test_an_account_books_each_request_once(shop):
    page = FormerRecipes()

    async def book(*amounts):
        async with serve(shop.url, page["account"], page["receipt"]) as store:
            return [await page["book"](store, 1, amount, f"request {amount}") for amount in amounts]

    await book(1)
    shop.back_up()
    await book(10)
    shop.restore()
    assert await book(100, 10, 1, -112, -111) == [True, True, True, False, True]


async def test_a_child_whose_key_is_made_from_the_month_has_its_effect_once(shop):
    """As "Child workflows" advises for a loop."""
    bank, contract = Service(), uuid4()

    @workflow
    async def invoice(run: Run, month: int) -> None:
        await run.step("charge", bank.call, month, run.idempotency_key("charge"))

    @workflow
    async def billing(run: Run, month: int) -> Again[int] | None:
        await run.child("invoice", invoice, f"{contract} {month}", month)
        return Again(month + 1) if month < 3 else None

    workflows = [billing, invoice, other_work]
    async with shop.running(workflows) as (store, _):
        await billing.start(store, 1, 1)
    shop.back_up()
    async with shop.running(workflows) as (store, work):
        await other_work.start(store, 1, ahead=timedelta(hours=1))
        await work()
    shop.restore()
    async with shop.running(workflows) as (_, work):
        await work()
    assert (bank.requests, bank.effects) == (6, [1, 2, 3])


def test_no_example_takes_a_key_from_the_engine_where_a_restore_spoils_it():
    """Readers copy the examples, and skip the warnings."""
    found = list(sources())
    numbered = {
        (source, name)
        for source, code in found
        for match in re.findall(r"(\w+)\.start_next\(store|client\.start_next\((\w+)", code)
        for name in match
    }
    checked = []
    for source, code in found:
        for name, body in re.findall(r"^(?:async )?def (\w+)(.*?)(?=^\S|\Z)", code, re.S | re.M):
            if (source, name) in numbered or re.search(r"Again\(|run\.receive\(", body):
                checked.append(name)
                assert not re.search(r"\.(idempotency_key|child_id)\b(?!`)", body), (source, name)
    assert {"subscription", "rent", "basket", "deploy", "signup"} <= set(checked)


@pytest.mark.parametrize("is_rejected", [False, True])
async def test_an_account_pays_a_withdrawal_once(shop, is_rejected):
    page, bank = Page("entities"), Service()
    account = page["account"]

    async def transfer(_customer: str, cents: int, key: str) -> None:
        await bank.call(cents, key)
        if is_rejected:
            raise page["Rejected"]

    async def book(*messages):
        async with shop.running([account, page["pay_out"]]) as (store, work):
            for customer, cents, once in messages:
                message = page["Deposit"](cents) if cents > 0 else page["Withdraw"](-cents)
                await account.send(store, customer, message, once=once)
                await work()
            return (await account.state(store, 7)).balance

    page["transfer"] = transfer
    await book((7, 500, "deposit"), ("7/new", 500, "deposit"))
    shop.back_up()
    await book((7, -200, "click"))
    shop.restore()
    balance = await book((7, -100, "new/click"), (7, -200, "click"), ("7/new", -50, "click"))
    assert (bank.effects, bank.requests) == ([200, 100, 50], 4)
    assert balance == (500 if is_rejected else 200)
