"""Isolates one test on a shared server, with an empty database or an unused key prefix."""

import secrets
from collections.abc import Generator
from contextlib import contextmanager, suppress
from urllib.parse import urlsplit

from durable_conformance.servers._cluster import Cluster, master_urls
from durable_conformance.servers._postgres import PostgresServer
from durable_conformance.servers._query import query
from durable_conformance.servers._redis import RedisServer
from durable_conformance.servers._resp import delete_keys
from durable_conformance.servers._server import Address


@contextmanager
def fresh_database(server: Address | PostgresServer) -> Generator[str]:
    """Creates an empty database, yields its URL, and drops it, even with open connections.

    Raises:
        QueryError: the URL's user may not create databases.
        OSError: the server does not answer, or refuses the connection.
    """
    name = f"durable_test_{secrets.token_hex(8)}"
    query(server.url, f'CREATE DATABASE "{name}" TEMPLATE template0')
    try:
        yield urlsplit(server.url)._replace(path=f"/{name}").geturl()
    finally:
        with suppress(OSError):  # the test may have killed the server
            query(server.url, f'DROP DATABASE IF EXISTS "{name}" WITH (FORCE)')


@contextmanager
def fresh_namespace(server: Address | RedisServer | Cluster) -> Generator[str]:
    """Yields an unused prefix, and finally deletes its keys, on every master of a cluster."""
    prefix = f"durable-test-{secrets.token_hex(8)}:"
    try:
        yield prefix
    finally:
        with suppress(OSError):  # the test may have killed the server
            for url in (
                master_urls(server.url) if server.kind.endswith("-cluster") else [server.url]
            ):
                delete_keys(url, prefix)
