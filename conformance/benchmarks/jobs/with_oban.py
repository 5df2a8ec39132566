"""Oban with 50 concurrent jobs, and without its two log lines for each job."""

from contextlib import AsyncExitStack

import oban
from oban.schema import install

from conformance.benchmarks.jobs.job import note_start, server_url

WORKER = ["oban", "start", f"--dsn={server_url()}", "--queues=default:50", "--log-level=WARNING"]


@oban.worker(queue="default")
class NoteStart:
    async def process(self, job: oban.Job) -> None:
        note_start(job.args["number"])


async def prepare(exits: AsyncExitStack) -> None:
    pool = await exits.enter_async_context(await oban.Oban.create_pool(server_url()))
    await install(pool)
    await exits.enter_async_context(oban.Oban(pool=pool))


async def enqueue(number: int) -> None:
    await NoteStart.enqueue({"number": number})
