"""The application of chapter 11 on Postgres, under faults and with repeats."""

import asyncio
from contextlib import asynccontextmanager
from datetime import timedelta
from uuid import UUID

import httpx
import pytest
from sqlalchemy import event

from durable_conformance.testing import simulate
from durable_flow import Finished, serve
from examples.tests.chapters import shop_after
from examples.tests.redelivery import NO_FAULTS, redeliver

pytestmark = pytest.mark.slow

ID = UUID(int=1)
TEA = {"customer": "ada", "item": "tea"}


@pytest.fixture
def shop(at_root, tmp_path, postgres_database, monkeypatch):
    monkeypatch.setenv("DURABLE_URL", postgres_database.replace(":", "+psycopg:", 1))
    with shop_after(11, tmp_path) as files:
        yield files


@asynccontextmanager
async def browser(shop):
    """Runs the application on an empty table."""
    app = shop.api.app
    async with shop.database.engine.begin() as connection:
        await connection.run_sync(shop.database.Base.metadata.drop_all)
    transport = httpx.ASGITransport(app, raise_app_exceptions=False)
    client = httpx.AsyncClient(transport=transport, base_url="http://shop/purchases/")
    async with shop.api.lifespan(app), client:
        yield client


async def test_a_worker_in_the_web_process_ships_the_purchase(shop):
    purchase = shop.purchases.purchase
    shop.api.open_store = lambda url: serve(url, purchase)
    async with browser(shop) as web:
        await web.put(str(ID), params=TEA)
        await purchase.result(shop.api.app.state.store, ID, wait=timedelta(minutes=2))
        assert (await web.get(str(ID))).json() == "shipped"


async def test_a_commit_that_fails_leaves_neither_a_row_nor_a_workflow(shop):
    def lose_the_connection(_connection):
        raise ConnectionError

    engine = shop.database.engine.sync_engine
    async with browser(shop) as web:
        store = shop.api.app.state.store
        event.listen(engine, "commit", lose_the_connection)
        assert (await web.put(str(ID), params=TEA)).status_code == 500
        event.remove(engine, "commit", lose_the_connection)
        assert await shop.purchases.purchase.runs(store) == []
        assert (await web.get(str(ID))).status_code == 404


async def test_simultaneous_clicks_start_one_purchase_and_another_item_is_refused(shop):
    async with browser(shop) as web:
        replies = await asyncio.gather(*(web.put(str(ID), params=TEA) for _ in range(5)))
        assert {reply.status_code for reply in replies} == {202}
        assert (await web.put(str(ID), params=TEA | {"item": "jam"})).status_code == 409
        assert len(await shop.purchases.purchase.runs(shop.api.app.state.store)) == 1


async def test_late_repeats_ship_nothing(shop):
    async def scenario(sim):
        async with browser(shop) as web:

            async def buy(number):
                return (await web.put(str(UUID(int=number)), params=TEA)).status_code

            assert await redeliver(sim, buy, [1, 2]) == [202, 202]
        assert list(shop.services.done.values()) == ["charge ada 300", "ship tea"] * 2

    await simulate(scenario, [shop.purchases.purchase], skip=NO_FAULTS)


@pytest.mark.parametrize(
    ("item", "skip"), [("tea", []), ("piano", NO_FAULTS), ("unicorn", NO_FAULTS)]
)
async def test_the_row_says_shipped_exactly_if_the_item_is_paid_and_shipped(shop, item, skip):
    purchase = shop.purchases.purchase

    async def scenario(sim):
        shop.services.done.clear()
        fake = sim.service(shop.services, raises=TimeoutError)
        for name in "price_of", "charge", "ship", "take_back":
            setattr(shop.purchases, name, getattr(fake, name))
        async with browser(shop) as web:
            await web.put(str(ID), params=TEA | {"item": item})
            await sim.run(until=timedelta(hours=2))
            status = (await web.get(str(ID))).json()
        is_shipped = await purchase.result(sim.store, ID) == Finished("shipped")
        assert is_shipped == (item == "tea") or sim.cancelled
        expected = (
            ("shipped", ["charge ada 300", "ship tea"]) if is_shipped else ("not shipped", [])
        )
        assert (status, list(shop.services.done.values())) == expected

    await simulate(scenario, [purchase], skip=skip, fail_on_io=True)
