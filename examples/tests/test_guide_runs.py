"""The route of the page "Show runs in your application"."""

import asyncio

import httpx

from durable_core import Worker
from examples.tests.pages import Page


async def test_the_route_lists_a_customers_orders_with_their_progress(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    page = await asyncio.to_thread(Page, "runs")
    app, order = page["app"], page["order"]
    browser = httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://shop")
    async with page["lifespan"](app), browser:
        store = app.state.store
        for number in range(32):
            customer = 7 if number == 5 else 42
            await page["place_order"](store, customer, number, page["Cart"]("book"))
            await asyncio.sleep(0.002)  # so that no two have the same time
        await order.signal(store, 30, "paid", True)
        await Worker(store).settle(order)

        first = (await browser.get("/customers/42/orders")).json()
        second = (await browser.get(f"/customers/42/orders?after={first['next']}")).json()
        refused = await browser.get("/customers/42/orders?after=30")

    unpaid, shipped, *_ = first["orders"]
    assert unpaid == {
        "number": "31",
        "item": "book",
        "status": "open",
        "progress": {"reserve": "succeeded", "paid": "open"},
        "parcel": None,
    }
    assert (shipped["status"], shipped["parcel"]) == ("succeeded", "parcel with book")
    assert "5" not in [one["number"] for one in first["orders"]]
    assert [one["number"] for one in second["orders"]] == ["0"]
    assert refused.status_code == 400
