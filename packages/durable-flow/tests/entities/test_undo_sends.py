"""An undo sends its refund through a client of its own, on a real server."""

import asyncio
from contextlib import suppress
from datetime import timedelta
from functools import partial
from uuid import uuid4

import pytest
from rollbacks import PostgresBackup, RedisBackup

import durable_core
import durable_flow.runtime
from durable_conformance.servers.fixtures import shared_redis  # noqa: F401
from durable_core import GiveUp
from durable_flow import BlockingClient, CurrentRequest, JsonCodec, Saga, Undone, entity, workflow
from durable_flow._bridge import store_thread
from durable_flow.runtime import Run, Worker

LEASE, LONG = timedelta(seconds=2), timedelta(minutes=1)


@pytest.fixture(params=["redis", pytest.param("postgres", marks=pytest.mark.slow)])
def site(request):
    """The URL and the options of one store, and how to open a backup of it."""
    if request.param == "postgres":
        url = request.getfixturevalue("postgres_database")
        return url, {}, partial(PostgresBackup.of, url)
    url, namespace = request.getfixturevalue("shared_redis").url, uuid4().hex
    return url, {"namespace": namespace}, partial(RedisBackup.of, url, namespace)


@entity(steps=False)
def wallet(request: CurrentRequest, cents: int, booked: list[int]) -> list[int]:
    booked.append(cents)
    return booked[:-1]


async def undo_with(refund, store, *, has_wallet=True):
    @workflow
    async def order(run: Run) -> None:
        with suppress(Undone):
            async with Saga(run) as saga:
                saga.undo("refund", refund)
                raise GiveUp("sold out")

    await order.start(store, 1)
    async with Worker(store, crashes=100).running([order, wallet] if has_wallet else [order]):
        assert await order.result(store, 1, wait=LONG) is not None


async def booked_in(store):
    async with Worker(store).running([wallet]):
        return await wallet.ask(store, "ann", 0, once="look", timeout=LONG)


@pytest.mark.parametrize("is_blocking", [True, False])
async def test_a_refund_that_a_failover_has_lost_is_sent_again(site, is_blocking):
    """RUN-ENTITY-UNDO-SEND"""
    url, options, open_backup = site
    attempts = []

    async def refund() -> None:
        attempts.append(None)
        if len(attempts) == 1:
            await standby.save()
        if is_blocking:
            await asyncio.to_thread(client.send, wallet, "ann", 5, once="refund")
        else:
            await wallet.send(other, "ann", 5, once="refund")
        if len(attempts) == 1:
            await standby.restore()

    client = BlockingClient(url, **options)
    async with (
        durable_core.open(url, lease=LEASE, **options) as store,
        durable_core.open(url, **options) as other,
        open_backup() as standby,
    ):
        await undo_with(refund, store)
        await asyncio.to_thread(client.close)
        assert await booked_in(store) == [5]


async def test_a_refund_keeps_the_database_and_the_queue_of_its_client(site, tmp_path):
    """RUN-ENTITY-UNDO-SEND"""
    url, options, _ = site

    async def refund() -> None:
        await wallet.send(elsewhere, "ann", 5, once="refund")
        await wallet.send(books, "ann", 7, once="refund")

    async with (
        durable_core.open(url, **options) as store,
        durable_core.open(url, queue="books", **options) as books,
        durable_core.open(f"sqlite:///{tmp_path / 'other.db'}") as elsewhere,
    ):
        await elsewhere.checkpointer.supply("order/1", "input", None)  # only the id is the same
        await undo_with(refund, store, has_wallet=False)
        assert (await durable_flow.runtime.status(store, "wallet/ann")).other_queue == "books"
        assert [await booked_in(one) for one in (books, elsewhere)] == [[7], [5]]


class Keyed:
    """Stands for an encryption: only a codec with the same key reads what it has written."""

    def __init__(self, key):
        self._key = key

    def encode(self, value):
        return self._key + JsonCodec().encode(value)

    def decode(self, encoded):
        return JsonCodec().decode(encoded.removeprefix(self._key))


async def test_a_refund_keeps_the_codec_of_its_client(site):
    url, options, _ = site

    async def refund() -> None:
        await wallet.send(books, "ann", 5, once="refund")

    async with (
        durable_core.open(url, codec=Keyed("shop"), **options) as store,
        durable_core.open(url, codec=Keyed("books"), queue="books", **options) as books,
    ):
        await undo_with(refund, store, has_wallet=False)
        assert await booked_in(books) == [5]


async def test_a_refund_may_block_the_workers_event_loop(site, monkeypatch):
    url, options, _ = site
    monkeypatch.setattr(store_thread, "may_block", lambda: True)  # as in a notebook with Django

    async def refund() -> None:
        client.send(wallet, "ann", 5, once="refund")

    client = BlockingClient(url, **options)
    async with durable_core.open(url, **options) as store:
        await undo_with(refund, store)
        client.close()
        assert await booked_in(store) == [5]
