"""A key's own jobs, and an erasure beside an `ask`, on each store."""

import asyncio
from datetime import datetime, timedelta
from uuid import uuid4

import pytest

import durable_core
import durable_flow.runtime
from durable_conformance.servers.fixtures import shared_redis  # noqa: F401
from durable_core import Retry
from durable_flow import BlockingClient, CurrentRequest, entity
from durable_flow.runtime import Worker

pytestmark = pytest.mark.slow
LONG = timedelta(minutes=2)


@pytest.fixture(params=["sqlite", "postgres", "redis"])
def address(request, tmp_path):
    """The URL and the options of one empty store."""
    if request.param == "sqlite":
        return f"sqlite:///{tmp_path / 'store.db'}", {}
    if request.param == "postgres":
        return request.getfixturevalue("postgres_database"), {}
    return request.getfixturevalue("shared_redis").url, {"namespace": f"test{uuid4().hex}"}


@pytest.fixture
def client(address):
    url, options = address
    opened = BlockingClient(url, **options)
    yield opened
    opened.close()


@pytest.fixture
async def store(address):
    url, options = address
    async with durable_core.open(url, **options) as opened:
        yield opened


@pytest.mark.parametrize("retry", [Retry(attempts=1), Retry(attempts=1, count_lost=True)])
async def test_a_plain_job_that_is_ahead_of_its_key_sees_the_withdrawal(client, store, retry):
    @entity(steps=False, queue="keys")
    def invoice(request: CurrentRequest, event: str, events: list[str]) -> None:
        if event == "approved":
            request.then(pay.options(key="own"), request.key)
        events.append(event)

    @client.job(name="pay", retry=retry)
    def pay(number: str) -> list[str]:
        return client.state(invoice, number)

    await invoice.send(store, 7, "approved", once=1)
    await Worker(store.in_queue("keys")).settle([invoice])
    await invoice.send(store, 7, "withdrawn", once=2)
    async with Worker(store, limit=1).running([pay.workflow]):
        while not (await durable_flow.runtime.status(store, "pay/own")).waiting:  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        await Worker(store.in_queue("keys")).settle([invoice])
        ended = await pay.workflow.result(store, "own", wait=LONG)
    assert ended.value == ["approved", "withdrawn"]


@entity(steps=False, timers=lambda times: [(at, "erase") for at in times])
def secret(request: CurrentRequest, message: str, times: list[datetime]) -> int:
    if message == "erase":
        request.end_entity(erase=True)
    times.append(request.arrived_at)
    return len(times)


async def test_a_repeat_gets_the_reply_that_an_erasure_has_left(store):
    asking = asyncio.create_task(secret.ask(store, 7, "read", once=1, timeout=LONG))
    while await durable_flow.runtime.status(store, "secret/7") is None:  # noqa: ASYNC110
        await asyncio.sleep(0.01)
    asking.cancel()
    await asyncio.wait([asking])
    async with Worker(store).running([secret]):
        await durable_flow.runtime.result(store, "secret/7", wait=LONG)
    assert await secret.ask(store, 7, "read", once=1, timeout=LONG) == 1
    assert not await durable_flow.runtime.workflows(store, prefix="secret/7/")
