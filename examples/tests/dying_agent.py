"""A worker that is killed, with SIGKILL, when the bank has paid and nobody has recorded it yet.

python -m examples.tests.dying_agent STORE BANK
"""

import asyncio
import os
import signal
import sys
from pathlib import Path

import durable_core
from durable_flow.runtime import Worker
from examples.agent import support
from examples.agent.bank import Bank


class LastBank(Bank):
    def refund(self, key: str, order: int, cents: int) -> None:
        super().refund(key, order, cents)
        os.kill(os.getpid(), signal.SIGKILL)


async def main(url: str, bank: str) -> None:
    support.bank = LastBank(Path(bank))
    async with durable_core.open(url) as durable:
        await Worker(durable).run([support.support])


asyncio.run(main(*sys.argv[1:]))
