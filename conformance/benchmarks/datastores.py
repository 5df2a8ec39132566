"""An empty datastore of each kind for a benchmark, set up as in production."""

import tempfile
from collections.abc import Generator
from contextlib import contextmanager

from durable_conformance import servers

KINDS = ("sqlite", "postgres", "redis")


@contextmanager
def datastore(kind: str) -> Generator[str]:
    """Yields the URL of a new file or server.

    Redis flushes every second, the others each commit.
    """
    if kind == "sqlite":
        with tempfile.TemporaryDirectory() as folder:
            yield f"sqlite:///{folder}/benchmark.db"
    elif kind == "postgres":
        with servers.postgres(settings={"shared_buffers": "1GB"}) as postgres:
            yield postgres.url
    else:
        with servers.redis(appendfsync="everysec") as redis:
            yield redis.url
