"""The CPU time of this process and its server, and the commits of Postgres."""

import time
from collections.abc import Generator
from contextlib import contextmanager
from dataclasses import dataclass

import psycopg

from conformance.benchmarks.entities.backends import Backend
from conformance.benchmarks.jobs.cpu import cpu_seconds

# Only a transaction that writes gets an id.
_NEXT_TRANSACTION = "SELECT pg_snapshot_xmax(pg_current_snapshot())::text::bigint"


@dataclass
class Cost:
    seconds: float = 0
    commits: float = 0

    def __add__(self, other: Cost) -> Cost:
        return Cost(self.seconds + other.seconds, self.commits + other.commits)

    def __truediv__(self, messages: int) -> Cost:
        return Cost(self.seconds / messages, self.commits / messages)


@contextmanager
def measuring(backend: Backend) -> Generator[Cost]:
    """Yields a cost that is filled in when the block ends."""
    cost = Cost()
    with _counting_commits(backend.url, cost):
        server = cpu_seconds(backend.pid)
        own = time.process_time()
        yield cost
        cost.seconds = time.process_time() - own
        cost.seconds += cpu_seconds(backend.pid) - server


@contextmanager
def _counting_commits(url: str, cost: Cost) -> Generator[None]:
    if not url.startswith("postgres"):
        yield
        return
    with psycopg.connect(url, autocommit=True) as connection:
        [(before,)] = connection.execute(_NEXT_TRANSACTION)
        yield
        [(after,)] = connection.execute(_NEXT_TRANSACTION)
    cost.commits = after - before
