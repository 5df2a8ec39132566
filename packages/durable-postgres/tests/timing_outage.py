"""How soon the store answers after an outage, by real time. It needs an idle machine."""

import asyncio

from psycopg_pool import AsyncConnectionPool

from durable_conformance import servers
from durable_postgres import PostgresDurable


async def test_limits_after_an_outage_the_first_call_is_answered_at_once(
    own: servers.PostgresServer,
) -> None:
    """[ANY-ENDS] A call that waits for the server is answered when it is there, whatever the pool
    does meanwhile.
    """
    pool = AsyncConnectionPool(
        own.url, min_size=2, max_size=4, open=False, timeout=30, kwargs={"autocommit": True}
    )
    async with pool, PostgresDurable.on(pool) as durable:
        await durable.arrive("w", "input", 1)
        own.stop()
        waiting = asyncio.ensure_future(durable.arrive("v", "input", 1))
        await asyncio.sleep(3.5)  # by now the pool tries again every four seconds
        assert not waiting.done()
        await asyncio.to_thread(own.start)
        async with asyncio.timeout(2):
            assert (await waiting).first
