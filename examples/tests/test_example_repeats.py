"""The web examples get each request twice, again after newer ones, and after three days."""

import asyncio
import subprocess
import sys
from datetime import timedelta
from functools import partial
from importlib import import_module
from uuid import uuid4

import httpx
import pytest

from durable_conformance.testing import simulate
from examples.documents import service, workflows
from examples.tests.redelivery import NO_FAULTS, redeliver

pytestmark = pytest.mark.slow


def test_the_django_shop_counts_a_payment_only_for_its_own_invoice(store, monkeypatch):
    monkeypatch.setenv("DATABASE_URL", store)
    monkeypatch.delenv("DJANGO_SETTINGS_MODULE", raising=False)
    manage = [sys.executable, "-m", "examples.django_shop"]
    subprocess.run([*manage, "test", "examples.tests.django_shop_repeats"], check=True, timeout=120)


@pytest.fixture
def flask_shop(store, monkeypatch):
    monkeypatch.setenv("DATABASE_URL", store)
    shop = import_module("examples.flask_shop")
    yield shop
    shop.engine.dispose()
    shop.client.close()
    del sys.modules[shop.__name__]


async def test_the_flask_shop_books_and_ships_each_order_once(flask_shop, capsys):
    web = flask_shop.app.test_client()

    def order_and_pay(request_id):
        order = web.post("/orders", data={"item": "book", "request_id": request_id}).json["id"]
        assert web.post(f"/orders/{order}/payment", data={"cents": 100}).status_code == 200
        return order

    async def scenario(sim):
        assert await redeliver(sim, partial(asyncio.to_thread, order_and_pay), "ab") == [1, 2]
        assert [web.get(f"/orders/{order}").json["paid"] for order in (1, 2)] == [100, 100]
        assert capsys.readouterr().out == "order 1 shipped\norder 2 shipped\n"

    await simulate(scenario, [flask_shop.fulfil], skip=NO_FAULTS)


async def test_each_document_keeps_its_first_ending(monkeypatch):
    actions = {
        uuid4(): "approval?approved=true",
        uuid4(): "approval?approved=false",
        uuid4(): "cancellation",
    }
    transport = httpx.ASGITransport(service.app)

    async def scenario(sim):
        async def submit_and_decide(number):
            submitted = await web.post(
                f"/documents?number={number}", json={"title": "Thesis", "pages": 1}
            )
            assert submitted.json() == str(number)
            await sim.run(until=timedelta(minutes=10))
            decided = await web.post(f"/documents/{number}/{actions[number]}")
            return decided.raise_for_status().json()

        monkeypatch.setattr(service.app.state, "store", sim.store, raising=False)
        assert await redeliver(sim, submit_and_decide, actions) == [True, True, None]
        states = [(await web.get(f"/documents/{number}")).json()["state"] for number in actions]
        assert states == ["published", "rejected", "cancelled"]
        assert len(await workflows.document.runs(sim.store)) == 3

    async with httpx.AsyncClient(transport=transport, base_url="http://test") as web:
        await simulate(scenario, [workflows.document], skip=NO_FAULTS)
