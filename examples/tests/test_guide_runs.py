"""The routes of the page "Show runs in your application"."""

import asyncio
from datetime import timedelta

import httpx

from durable_conformance.testing import ManualClock, MemoryDurable
from durable_flow import open as open_store
from durable_flow.runtime import Worker
from examples.tests.pages import Page


async def test_the_route_lists_a_customers_orders_with_their_progress(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    page = await asyncio.to_thread(Page, "runs")
    app, order = page["app"], page["order"]
    browser = httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://shop")
    async with open_store("sqlite:///shop.db") as app.state.store, browser:
        store = app.state.store
        for number in range(32):
            customer = 7 if number == 5 else 42
            await page["place_order"](store, customer, number, page["Cart"]("book"))
            await asyncio.sleep(0.002)  # so that no two have the same time
        await order.signal(store, 30, "confirmed", True)
        await Worker(store).settle(order)

        first = (await browser.get("/customers/42/orders")).json()
        second = (await browser.get(f"/customers/42/orders?after={first['next']}")).json()
        refused = await browser.get("/customers/42/orders?after=30")

    unconfirmed, shipped, *_ = first["orders"]
    assert unconfirmed == {
        "number": "31",
        "item": "book",
        "status": "open",
        "progress": {"ask": "succeeded", "confirmed": "open"},
        "parcel": None,
    }
    assert (shipped["status"], shipped["parcel"]) == ("succeeded", "parcel with book")
    assert "5" not in [one["number"] for one in first["orders"]]
    assert [one["number"] for one in second["orders"]] == ["0"]
    assert refused.status_code == 400


async def test_only_its_owner_sees_an_order_and_that_it_has_timed_out(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    page = await asyncio.to_thread(Page, "runs")
    app, order, cart = page["app"], page["order"], page["Cart"]("book")
    clock = ManualClock()
    store = app.state.store = MemoryDurable(clock=clock)
    await page["place_order"](store, 42, "acme/1", cart)
    await page["place_order"](store, 4, "acme2/1", cart)
    await order.start(store, "untagged", cart)
    for _ in range(2):
        await Worker(store).settle(order)
        clock.advance(timedelta(days=4))
    assert len(await order.runs(store, prefix="acme")) == 2

    browser = httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://shop")
    async with browser:
        own = (await browser.get("/customers/42/orders/acme/1")).json()
        assert own["progress"] == {"ask": "succeeded", "confirmed": "timed out"}
        for number in "acme/1", "order/acme/1", "untagged", "unknown", "", "%00", "x" * 5_000:
            refused = await browser.get(f"/customers/4/orders/{number}")
            assert (refused.status_code, refused.json()) == (404, {"detail": "no such order"})
        listed = (await browser.get("/customers/4/orders")).json()
        assert [one["number"] for one in listed["orders"]] == ["acme2/1"]
