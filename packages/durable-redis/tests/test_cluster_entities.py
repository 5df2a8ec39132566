"""Entities on a real cluster, where a request is usually in another slot than its line."""

from datetime import timedelta

import pytest
from wallets import Expire, Forward, Pay, wallet
from without_steps import declare_without_steps

from durable_flow import Refused
from durable_flow.runtime import Worker
from durable_redis import open

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True, params=["as written", "without steps"])
def _form(request, monkeypatch):
    if request.param == "without steps":
        declare_without_steps(monkeypatch)


async def test_keys_keep_their_order_and_reach_each_other(shared_redis_cluster, namespace):
    url = shared_redis_cluster.url.replace("redis://", "redis+cluster://")
    keys = ["a", "b", "{c}", "d/e"]
    async with open(url, namespace=namespace, partitions=6) as store:
        for key in keys:
            for cents in (*range(1, 21), 3):
                await wallet.send(store, key, Pay(cents), once=cents)
            await wallet.send(store, key, Expire(timedelta(0)), once="expire")
        async with Worker(store).running([wallet]):
            for key in keys:
                assert await wallet.ask(store, key, Forward("bank", 10), once="fee") == 200
                assert (await wallet.state(store, key)).payments == [*range(1, 21), 0, -10]
            with pytest.raises(Refused):
                await wallet.ask(store, "bank", Pay(-41), once=1)
            assert await wallet.ask(store, "bank", Pay(-40), once=2) == 0
        for key in (*keys, "bank"):
            await wallet.delete(store, key)
        assert not await store.workflows()
