"""PgQueuer over asyncpg, with 50 concurrent jobs."""

import json
from contextlib import AsyncExitStack

import asyncpg
import uvloop
from pgqueuer import Job, PgQueuer
from pgqueuer.db import AsyncpgDriver
from pgqueuer.queries import Queries

from conformance.benchmarks.jobs.job import note_start, server_url

WORKER = [__name__]

_queries: Queries


async def _connect() -> AsyncpgDriver:
    return AsyncpgDriver(await asyncpg.connect(server_url()))


async def _work() -> None:
    queuer = PgQueuer(await _connect())

    @queuer.entrypoint("job")
    async def run(job: Job) -> None:
        note_start(json.loads(job.payload))

    await queuer.run(batch_size=25, max_concurrent_tasks=50)


async def prepare(exits: AsyncExitStack) -> None:
    global _queries
    _queries = Queries(await _connect())
    await _queries.install()


async def enqueue(number: int) -> None:
    await _queries.enqueue("job", json.dumps(number).encode())


if __name__ == "__main__":
    uvloop.run(_work())  # as `pgq run` does
