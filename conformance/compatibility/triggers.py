"""Run with the code of a release: leaves jobs and a workflow that SQL has started and steered.

    python -m conformance.compatibility.triggers COMMAND LAYOUT URL

work      runs them, and kills itself
report    prints what the release reads from the store

The fixtures hold their names and arguments: leave the existing calls as they are.
"""

from __future__ import annotations

import json

import psycopg

from conformance.compatibility import from_sql
from conformance.compatibility.jobs import INVOICE, Jobs, client_of
from conformance.compatibility.layouts import Layout
from conformance.compatibility.workflows import SOON
from conformance.compatibility.writing import die, run_command
from durable_flow.runtime import Worker

START = "SELECT durable_start(%s, %s, delay => %s, tags => %s)"
PAY = "SELECT durable_signal('order/1', 'paid', %s, once => 'payment')"
SEND = "SELECT durable_send('order/1', %s, once => 'click')"


def connect(layout: Layout, url: str) -> psycopg.Connection:
    """Returns a connection that finds the SQL functions."""
    schema = layout.options.get("schema", "public")
    return psycopg.connect(url, autocommit=True, options=f"-c search_path={schema}")


def start_mail(caller: psycopg.Connection, key: str, delay: str = "0") -> bool:
    """Starts the job `mail` of `jobs.py`, and returns whether it is new."""
    invoice = {"amount": str(INVOICE.amount), "due": INVOICE.due.isoformat()}
    arguments = json.dumps({"to": key, "invoice": invoice, "copies": 2})
    started = caller.execute(START, (f"mail/{key}", arguments, delay, json.dumps({"to": key})))
    return started.fetchone() == (True,)


async def work(layout: Layout, url: str) -> None:
    """Runs what SQL has started, and kills this process."""
    jobs = Jobs(client_of(layout, url), old=True)
    async with layout.open(url, lease=SOON) as store:
        worker = Worker(store, name="old worker")
        functions = jobs.bodies() | {"order": from_sql.order}
        await worker.settle(functions)  # the SQL functions wait until a worker has noted its codec
        with connect(layout, url) as caller:
            start_mail(caller, "finished")
            caller.execute("SELECT durable_start('order/1', '7')")
        await worker.settle(functions)
        die()


async def call_functions(layout: Layout, url: str) -> None:
    """Calls the SQL functions while no worker runs."""
    with connect(layout, url) as caller:
        start_mail(caller, "waiting")
        start_mail(caller, "overdue", "20 seconds")
        start_mail(caller, "distant", "100 years")
        start_mail(caller, "cancelled")
        caller.execute("SELECT durable_cancel('mail/cancelled', 'sent by mistake')")
        caller.execute(PAY, ("true",))
        caller.execute(SEND, ('"book"',))


if __name__ == "__main__":
    run_command(work, None, call_functions)
