"""What each call costs in round trips, counted on the wire."""

import asyncio
from collections.abc import AsyncIterator, Iterator
from datetime import timedelta

import psycopg
import pytest
from psycopg import AsyncConnection, AsyncCursor
from psycopg.rows import TupleRow
from psycopg_pool import AsyncConnectionPool

from durable_conformance import servers
from durable_conformance.proxy import Proxy
from durable_postgres import PostgresDurable
from durable_postgres._notifications import Notifier

NOW = timedelta(0)
LONG = timedelta(hours=1)
Cursor = AsyncCursor[TupleRow]


@pytest.fixture
def proxy(server: servers.PostgresServer) -> Iterator[Proxy]:
    with Proxy(server.url) as given:
        yield given


@pytest.fixture(autouse=True)
def no_hints(monkeypatch: pytest.MonkeyPatch) -> None:
    """Hints are beside the calls, and not counted."""

    def silent(_: Notifier, name: str) -> None:
        assert name

    monkeypatch.setattr(Notifier, "_send_later", silent)


@pytest.fixture(params=["read committed", "repeatable read"])
async def counted(
    request: pytest.FixtureRequest,
    server: servers.PostgresServer,
    url: str,
    operator: psycopg.Connection[TupleRow],
    proxy: Proxy,
) -> AsyncIterator[PostgresDurable]:
    """A store behind a proxy that counts, under two defaults of the database; it has made each call
    a few times.
    """
    operator.execute(
        (
            f"ALTER DATABASE {operator.info.dbname} SET default_transaction_isolation = "
            f"'{request.param}'"
        ).encode()
    )
    at = url.replace(f":{server.port}/", f":{proxy.port}/")
    pool: AsyncConnectionPool[AsyncConnection[TupleRow]] = AsyncConnectionPool(
        at, min_size=1, max_size=2, open=False, kwargs={"autocommit": True}
    )
    async with pool, PostgresDurable.on(pool) as durable:
        yield durable


async def effect(cursor: Cursor) -> object:
    await cursor.execute("SELECT 1")
    return "done"


@pytest.mark.usefixtures("migrated")
async def test_round_trips_of_a_workflow(counted: PostgresDurable, proxy: Proxy) -> None:
    """One for each step, one to begin, one to finish, three for a transact with one statement, at
    any isolation.
    """
    costs: dict[str, int] = {}
    for number in range(8):  # the driver prepares a statement at its sixth use
        before = proxy.round_trips

        def spent(name: str) -> None:
            nonlocal before
            costs[name], before = proxy.round_trips - before, proxy.round_trips

        workflow = f"w{number}"
        await counted.arrive(workflow, "input", 1)
        spent("arrive")
        (turn,) = await counted.begin(NOW, LONG)
        spent("begin")
        await counted.checkpointer.record(turn.holder, "k", 1)
        spent("record")
        assert await counted.renew(turn)
        spent("renew")
        await counted.checkpointer.transact(turn.holder, "t", effect)
        spent("transact")
        await counted.finish(turn, 1)
        spent("finish")
    assert costs == {"arrive": 1, "begin": 1, "record": 1, "renew": 1, "transact": 3, "finish": 1}


@pytest.mark.slow
@pytest.mark.usefixtures("migrated")
async def test_loads_that_come_together_share_a_round_trip(url: str) -> None:
    """[CKP-LOAD-ORDER] [CKP-LOAD-SKIP] Each gets its own records.

    Long and large histories are read by themselves.
    """
    records = {
        f"w{count}": {f"k{count - number}": f'"{number}é' for number in range(count)}
        for count in (*range(20), 200)
    }
    records["large"] = {"b": "", "a": "x" * 20_000, "c": "NULL"}
    with Proxy(url) as proxy:
        pool: AsyncConnectionPool = AsyncConnectionPool(
            proxy.url, min_size=1, open=False, kwargs={"prepare_threshold": None}
        )
        async with pool, PostgresDurable.on(pool) as durable:
            store = durable.checkpointer
            for workflow, given in records.items():
                for key, value in given.items():
                    await store.supply(workflow, key, value)
            for skip in 0, 1:
                before = proxy.round_trips
                loaded = await asyncio.gather(
                    *(store.load(workflow, skip=skip) for workflow in records)
                )
                assert [list(one.items()) for one in loaded] == [
                    list(one.items())[skip:] for one in records.values()
                ]
                # the first, the group, and the two that it left out
                assert proxy.round_trips - before == 4
