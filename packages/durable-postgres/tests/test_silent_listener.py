"""A listening connection that carries nothing any more is replaced. [SCH-NEXT-WAIT]"""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator
from datetime import timedelta

import pytest

import durable_postgres
from durable_conformance.proxy import Proxy
from durable_postgres import PostgresDurable, _notifications

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("migrated")]

LONG = timedelta(hours=1)
POLL = 0.05
WARNING = "replacing the connection that listens"


@pytest.fixture
def proxy(url: str) -> Iterator[Proxy]:
    with Proxy(url) as given:
        yield given


@pytest.fixture
async def store(proxy: Proxy, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[PostgresDurable]:
    monkeypatch.setattr(_notifications, "POLL_WITH_LISTEN", POLL)
    monkeypatch.setattr(_notifications, "_AGAIN", 0.01)
    async with durable_postgres.open(proxy.url) as given:
        yield given


async def until(condition: Callable[[], bool]) -> None:
    async with asyncio.timeout(60):
        while not condition():  # noqa: ASYNC110 - the server's word
            await asyncio.sleep(0.01)


async def wait_once(store: PostgresDurable) -> None:
    """Leaves the store listening, with nobody who waits."""
    watching = asyncio.create_task(store.watch("w", LONG))
    await until(lambda: store.checkpointer.bell.is_listening)
    watching.cancel()
    await asyncio.wait([watching])


@pytest.mark.parametrize("nth", [1, 2], ids=["from the start", "later"])
async def test_it_is_replaced_while_somebody_waits(
    store: PostgresDurable, proxy: Proxy, nth: int
) -> None:
    bell = store.checkpointer.bell
    fault = proxy.lose_request(b"LISTEN durable_", nth=nth, cut=False)
    watching = asyncio.create_task(store.watch("w", LONG))
    await until(lambda: fault.struck)
    silent = bell._listener
    await until(lambda: bell.is_listening and bell._listener != silent)
    watching.cancel()
    await asyncio.wait([watching])


async def test_a_process_that_misses_its_own_hint_notices(
    store: PostgresDurable, proxy: Proxy, caplog: pytest.LogCaptureFixture
) -> None:
    await wait_once(store)
    proxy.silence()
    await store.checkpointer.connections.pool.drain()
    store.checkpointer.bell.ready()
    await until(lambda: not store.checkpointer.bell.is_listening)
    assert WARNING in caplog.text


async def test_a_client_that_no_longer_waits_lets_the_server_sleep(
    store: PostgresDurable, proxy: Proxy
) -> None:
    await wait_once(store)
    check = proxy.lose_request(b"LISTEN durable_", nth=2)  # one may be on its way
    await asyncio.sleep(20 * POLL)
    assert not check.struck
    assert store.checkpointer.bell.is_listening
