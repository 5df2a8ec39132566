"""durable with an async function, and without its log line for each job."""

from conformance.benchmarks.jobs.job import async_note_start, server_url
from durable_flow.blocking import BlockingClient

WORKER = ["durable_flow.worker", __name__, f"--store={server_url()}", "--log-level=warning"]

job = BlockingClient(server_url()).job(name="job")(async_note_start)


async def enqueue(number: int) -> None:
    await job.adelay(number)
