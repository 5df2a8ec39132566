"""Runs a workflow on the store at a URL, in an environment that must not have flow."""

import asyncio
import sys
from datetime import timedelta
from importlib.util import find_spec

from durable_core import Finished, Retry, Run, result, serve, signal, start

charges: list[int] = []


async def charge(cents: int) -> int:
    """Fails at the first attempt."""
    charges.append(cents)
    if len(charges) == 1:
        raise ConnectionError("the bank is unavailable")
    return cents


async def order(run: Run) -> str:
    """Has a retried step, a sleep and a wait, so it is replayed."""
    cents = await run.input(int)
    retry = Retry(attempts=2, first=timedelta(milliseconds=10))
    paid = await run.step("charge", charge, cents, retry=retry)
    await run.sleep("pack", timedelta(milliseconds=10))
    address = await run.awaiting("address", str)
    return f"{paid} cents, to {address}"


async def main(url: str) -> None:
    """Exits with a message unless the workflow ends as it should."""
    if find_spec("durable_flow") is not None:
        raise SystemExit("durable-flow is installed beside core and the store")
    async with serve(url, order) as store:
        await start(store, "order/1", 500)
        await signal(store, "order/1", "address", "Lyon")
        outcome = await result(store, "order/1", str, wait=timedelta(minutes=2))
    if outcome != Finished("500 cents, to Lyon") or charges != [500, 500]:
        raise SystemExit(f"the workflow ended as {outcome}, after the charges {charges}")
    print("core alone: a workflow has run")


asyncio.run(main(sys.argv[1]))
