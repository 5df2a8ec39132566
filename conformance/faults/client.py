"""A client that starts workflows all the time, and forks when it is told to.

Run as `python -m conformance.faults.client ORDER KIND NAME PORT`. KIND is `async` or `blocking`.
"""

import asyncio
import json
import os
import sys
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from functools import partial

from conformance.faults.forking import (
    Opener,
    Start,
    connect,
    fork_on_order,
    keep_starting,
    report,
    start_in,
)
from conformance.faults.worker import Order, options_of, starting
from durable_flow import BlockingClient
from examples.payments.fleet import end_with_parent


@asynccontextmanager
async def _starting_with(client: BlockingClient) -> AsyncGenerator[Start]:
    """A child uses the client that it has inherited, which opens another store there."""

    def start_one(workflow: str) -> None:
        client.call(start_in, workflow)

    try:
        yield lambda workflow: asyncio.to_thread(start_one, workflow)
    finally:
        await asyncio.to_thread(client.close)


async def main(order: Order, kind: str, name: str, port: int) -> None:
    """Makes starts until the driver says to stop."""
    opener: Opener = partial(starting, order)
    if kind == "blocking":
        client = BlockingClient(order.store, **options_of(order.store, order.replicas))
        opener = partial(_starting_with, client)
    with connect(port, name) as driver:
        report(driver, "Process", os.getpid())
        os.register_at_fork(after_in_child=driver.close)  # or it would outlast this process
        fork_on_order(opener)
        await keep_starting(driver, name, opener)


if __name__ == "__main__":
    end_with_parent()
    words, kind, name, port = sys.argv[1:]
    asyncio.run(main(Order(**json.loads(words)), kind, name, int(port)))
