"""What a new process pays to import a library, connect to Postgres, start one job and close."""

import statistics
import subprocess
from typing import NamedTuple

from durable_conformance.proxy import Proxy

# Nothing of the benchmark is imported before the library.
_PROGRAM = """
import sys, time
before = time.process_time()
import asyncio, logging
{imports}
print(time.process_time() - before)

async def main(url, key):
{body}

began = time.monotonic()
asyncio.run(main(*sys.argv[1:]))
print(time.monotonic() - began)
"""
_CORE = """
    async with open(url) as store:
        await start(store, f"job/{key}")
"""
_DECLARED_WORKFLOW = """
import durable_postgres
from durable_flow import Run, open, workflow

@workflow
async def job(run: Run) -> None: ...
"""
_FLOW = """
    async with open(url) as store:
        await job.start(store, key)
"""
# With one connection, which favours it: its pool has four by default.
_PROCRASTINATE = """
    logging.disable(logging.WARNING)  # of an app in the main module
    app = App(connector=PsycopgConnector(conninfo=url, min_size=1, max_size=1))
    async with app.open_async():
        if key == "first":
            await app.schema_manager.apply_schema_async()
        await app.configure_task("job").defer_async(key=key)
"""


class Client(NamedTuple):
    imports: str
    body: str


CLIENTS = {
    "durable_core": Client("import durable_postgres; from durable_core import open, start", _CORE),
    "durable_flow": Client(_DECLARED_WORKFLOW, _FLOW),
    "procrastinate": Client("from procrastinate import App, PsycopgConnector", _PROCRASTINATE),
}


def measure(python: str, client: Client, proxy: Proxy, processes: int) -> dict[str, float]:
    """Round trips are those of all connections, with their handshakes. Some overlap."""
    program = _PROGRAM.format(imports=client.imports, body=client.body)

    def run(key: str) -> list[float]:
        output = subprocess.check_output([python, "-c", program, proxy.url, key], timeout=300)
        return [float(seconds) * 1000 for seconds in output.split()]

    run("first")  # creates the schema, and the bytecode
    before = proxy.round_trips
    times = [run(str(number)) for number in range(processes)]
    return {
        "round trips": (proxy.round_trips - before) / processes,
        "open, start and close, ms": statistics.median(took for _, took in times),
        "CPU of the import, ms": statistics.median(cpu for cpu, _ in times),
    }
