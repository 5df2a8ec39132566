# pyright: reportUnknownMemberType=false
# redis-py leaves its **kwargs untyped.
"""A server that is reached through TLS: what stands before it here takes the encryption off."""

import asyncio
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import timedelta
from pathlib import Path

import pytest
import trustme
from redis.exceptions import RedisError

import durable_redis
from durable_conformance.servers import Address, Watched

HOUR = timedelta(hours=1)


@pytest.fixture
def authority(tmp_path: Path) -> trustme.CA:
    """An authority of the test's own, whose certificate is in `ca.pem`."""
    made = trustme.CA()
    made.cert_pem.write_to_path(tmp_path / "ca.pem")
    return made


@pytest.fixture
async def encrypted(
    shared_redis: Address, authority: trustme.CA, tmp_path: Path
) -> AsyncIterator[str]:
    """Give a URL under which the server is reached through TLS."""
    async with behind_tls(shared_redis.port, authority) as port:
        yield f"rediss://localhost:{port}/0?ssl_ca_certs={tmp_path / 'ca.pem'}"


@asynccontextmanager
async def behind_tls(plain_port: int, authority: trustme.CA) -> AsyncIterator[int]:
    """Give a port that leads to another one, and takes only TLS."""
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    authority.issue_cert("localhost").configure_cert(context)
    carrying = set[asyncio.Task[None]]()
    writers = list[asyncio.StreamWriter]()

    async def carry(source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
        while chunk := await source.read(65_536):
            sink.write(chunk)
            await sink.drain()
        sink.close()

    async def served(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        inner, outer = await asyncio.open_connection("127.0.0.1", plain_port)
        writers.extend([writer, outer])
        carrying.update(
            {asyncio.create_task(carry(reader, outer)), asyncio.create_task(carry(inner, writer))}
        )

    async with await asyncio.start_server(served, "localhost", 0, ssl=context) as server:
        yield server.sockets[0].getsockname()[1]
        for task in carrying:
            task.cancel()
        for writer in writers:  # or a later test gets the warning of the garbage collector
            if not writer.is_closing():
                writer.transport.abort()
        closing = [writer.wait_closed() for writer in writers]
        await asyncio.gather(*carrying, *closing, return_exceptions=True)


async def test_a_workflow_through_tls(encrypted: str, namespace: str) -> None:
    """Each connection is encrypted: the one that calls share, the one that waits, and those of the
    pool.

    Clauses: [DUR-BEGIN]
    """
    async with durable_redis.open(encrypted, namespace=namespace) as durable:
        waiting = asyncio.create_task(durable.begin(HOUR, HOUR))
        await durable.arrive("w", "input", "x" * 1_000_000)
        (turn,) = await waiting
        async with asyncio.TaskGroup() as group:
            for number in range(50):
                group.create_task(durable.checkpointer.record(turn.holder, f"k{number}", number))
        assert len(await durable.checkpointer.load("w")) == 51
        await durable.finish(turn, "done")


@pytest.mark.slow
async def test_a_server_that_nobody_vouches_for_is_refused(encrypted: str, namespace: str) -> None:
    """The certificate is checked, as redis-py does by default."""
    with pytest.raises((RedisError, OSError), match=r"(?i)certificate"):
        async with durable_redis.open(encrypted.partition("?")[0], namespace=namespace):
            pass


@pytest.mark.slow
async def test_sentinels_through_tls(own_sentinel: Watched, authority, tmp_path: Path) -> None:
    """The primary may be without it."""
    async with behind_tls(own_sentinel.sentinels[0].port, authority) as port:
        url = f"redis+sentinel://localhost:{port}/{own_sentinel.name}"
        options = f"sentinel_ssl=true&ssl_ca_certs={tmp_path / 'ca.pem'}"
        async with durable_redis.open(f"{url}?{options}") as durable:
            assert (await durable.arrive("w", "input", 1)).first
        with pytest.raises(RedisError, match="sentinel_ssl=true"):
            async with durable_redis.open(url):
                pass
