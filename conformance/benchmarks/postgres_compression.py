"""What it costs and saves to compress values of 100 kB.

Run `python -m conformance.benchmarks.postgres_compression`.
"""

import asyncio
import inspect
import random
import statistics
import time

import psycopg

import durable_postgres
from durable_conformance import servers

SIZE, RECORDS, ROUNDS = 100_000, 20, 9
VALUES = {
    "text": inspect.getsource(inspect)[:SIZE],
    "random digits": random.Random(1).randbytes(SIZE // 2).hex(),
}
STORED = "SELECT max(pg_column_size(value)) FROM workflow_checkpoint WHERE workflow = %s"


async def main() -> None:
    with servers.postgres() as server, psycopg.connect(server.url, autocommit=True) as operator:
        async with durable_postgres.open(server.url) as durable:
            for name, value in VALUES.items():
                times: dict[str, list[float]] = {"EXTERNAL": [], "EXTENDED": []}
                for storage in [*times] * ROUNDS:
                    operator.execute(
                        (
                            f"ALTER TABLE workflow_checkpoint ALTER value SET STORAGE {storage}"
                        ).encode()
                    )
                    for _ in range(RECORDS):
                        began = time.perf_counter()
                        await durable.checkpointer.supply(
                            name + storage, str(len(times[storage])), value
                        )
                        times[storage].append(time.perf_counter() - began)
                for storage, took in times.items():
                    ((size,),) = operator.execute(STORED, (name + storage,))
                    print(
                        f"{name}, {storage}: {statistics.median(took) * 1000:.1f} ms, "
                        f"{size / 1000:.0f} kB"
                    )


if __name__ == "__main__":
    asyncio.run(main())
