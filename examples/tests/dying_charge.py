"""A worker for the page on cancelling that is killed, with SIGKILL, when the money was taken and
nobody has saved it yet.

python -m examples.tests.dying_charge STORE
"""

import asyncio
import os
import signal
import sys

import durable_core
from durable_flow.runtime import Worker
from examples.tests.pages import Page


async def charge(item: str, payment: str) -> None:
    print(payment, flush=True)
    os.kill(os.getpid(), signal.SIGKILL)


async def main(url: str) -> None:
    page = Page("cancellation")
    page["charge"] = charge
    async with durable_core.open(url) as durable:
        await Worker(durable).run({"order": page.workflow("order")})


asyncio.run(main(sys.argv[1]))
