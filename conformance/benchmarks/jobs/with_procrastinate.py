"""procrastinate with eight concurrent jobs, and without its two log lines for each job."""

from contextlib import AsyncExitStack

import procrastinate

from conformance.benchmarks.jobs.job import note_start, server_url

WORKER = ["procrastinate", f"--app={__name__}.app", "--log-level=warning", "worker", "-c", "8"]

app = procrastinate.App(connector=procrastinate.PsycopgConnector(conninfo=server_url()))
task = app.task(name="job")(note_start)


async def prepare(exits: AsyncExitStack) -> None:
    app.open()
    exits.callback(app.close)
    app.schema_manager.apply_schema()


def enqueue(number: int) -> None:
    task.defer(number=number)
