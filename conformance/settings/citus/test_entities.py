"""Entities on the Citus layout, where a request is usually on another shard than its line."""

import asyncio
from datetime import timedelta

import pytest
from polling import until
from wallets import Expire, Forward, Pay, wallet
from without_steps import declare_without_steps

from conformance.settings.citus.shop import working
from durable_flow import Refused
from durable_flow.runtime import Worker, joined

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True, params=["as written", "without steps"])
def _form(request, monkeypatch):
    if request.param == "without steps":
        declare_without_steps(monkeypatch)


async def test_keys_on_both_nodes_keep_their_order_and_reach_each_other(shop):
    keys = [f"k{number}" for number in range(6)]
    async with shop.open() as store:
        assert len({shop.node_of(wallet.id(key))[0][0] for key in keys}) == 2
        for key in keys:
            for cents in (*range(1, 21), 3):
                await wallet.send(store, key, Pay(cents), once=cents)
            await wallet.send(store, key, Expire(timedelta(0)), once="expire")
        async with working(store, [wallet]):
            for key in keys:
                assert await wallet.ask(store, key, Forward("bank", 10), once="fee") == 200
                assert (await wallet.state(store, key)).payments == [*range(1, 21), 0, -10]
            with pytest.raises(Refused):
                await wallet.ask(store, "bank", Pay(-61), once=1)
            assert await wallet.ask(store, "bank", Pay(-60), once=2) == 0
            for key in (*keys, "bank"):
                await wallet.delete(store, key)
        assert not await store.workflows()


@pytest.mark.parametrize(("end", "payments"), [("commit", [5, 0]), ("rollback", [0])])
async def test_a_timer_waits_for_a_transaction_that_has_sent_in_time(shop, end, payments):
    async def is_due():
        return await store.scheduler.now() > (await wallet.state(store, 7)).expires_at

    async def has_fired():
        return 0 in (await wallet.state(store, 7)).payments

    async with shop.open() as store:
        # In real time, because the server's clock stamps the message.
        await wallet.send(store, 7, Expire(timedelta(seconds=8)), once=1)
        await Worker(store).settle([wallet])
        async with working(store, [wallet]), shop.transaction() as connection:
            await wallet.send(joined(store, connection), 7, Pay(5), once=2)
            assert not await is_due()
            await until(is_due)
            await asyncio.sleep(3)  # in which the timer would fire
            assert not await has_fired()
            await getattr(connection, end)()
            await until(has_fired)
        assert (await wallet.state(store, 7)).payments == payments
