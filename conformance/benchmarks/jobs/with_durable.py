"""durable with a plain function, and without its log line for each job."""

from conformance.benchmarks.jobs.job import note_start, server_url
from durable_flow.blocking import BlockingClient

WORKER = ["durable_flow.worker", __name__, f"--store={server_url()}", "--log-level=warning"]

job = BlockingClient(server_url()).job(name="job")(note_start)
enqueue = job.delay
