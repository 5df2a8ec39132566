"""A shop whose workflows end up in every state, and whose ids and values are hostile."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Awaitable, Callable
from datetime import timedelta
from pathlib import Path

import durable_core
from durable_core import Durable, GiveUp
from durable_flow.runtime import Run, Worker, start

HOSTILE = "<script>alert('id')</script>"
HIDDEN = "\u202egnp.exe"

Body = Callable[[Run], Awaitable[object]]


async def done(value: object) -> object:
    """An effect that gives what it was given."""
    return value


async def refused(number: int) -> str:
    """An effect that never succeeds."""
    raise GiveUp(f"mailbox customer-{number}@post.example does not exist")


async def unreachable() -> str:
    """An effect that may succeed later."""
    raise ConnectionError("smtp.shop.example:587 refused the connection")


async def invoice(run: Run) -> object:
    """Fails for every third number."""
    number = await run.input(int)
    await run.step("written", done, f"invoices/{number}.pdf")
    if number % 3 == 0:
        await run.step("sent", refused, number)
    return await run.step("sent", done, "250 ok")


async def refund(run: Run) -> bool:
    """Waits for an answer, for two days at most."""
    await run.step("risk", done, {"score": 0.71, "why": "third refund in 30 days"})
    return await run.awaiting("approved", bool, timeout=timedelta(days=2), default=False)


async def contract(run: Run) -> object:
    """Waits for an answer, for ever."""
    return await run.awaiting("signed", object)


async def subscription(run: Run) -> None:
    """Sleeps for a month."""
    await run.step("card checked", done, True)
    await run.sleep("month", timedelta(days=30))


async def sync(run: Run) -> None:
    """Is tried again."""
    await run.step("stock sent", unreachable)


async def crawl(run: Run) -> None:
    """Has very many steps."""
    for number in range(await run.input(int)):
        await run.step(f"page {number}", done, 200)


async def report(run: Run) -> int:
    """Stands still in its second step, as long as a file is there whose name is its input."""
    flag = Path(await run.input(str))

    async def wait() -> int:
        while flag.exists():  # noqa: ASYNC110, ASYNC240 another process takes it away
            await asyncio.sleep(0.02)
        return 2

    return len(str(await run.step("books closed", done, "all"))) + await run.step("joined", wait)


async def note(run: Run) -> object:
    """Gives what it was given, through a step whose name is hostile."""
    return await run.step(f"<b>kept</b> {HIDDEN}", done, await run.input(object))


BODIES: dict[str, Body] = {
    "invoice": invoice,
    "refund": refund,
    "contract": contract,
    "subscription": subscription,
    "sync": sync,
    "crawl": crawl,
    "report": report,
    "note": note,
    HOSTILE.partition("/")[0]: note,
}


async def fill(durable: Durable) -> None:
    """Puts workflows of every state into a store, but for running ones; one is new and has no
    worker yet.
    """
    for number in range(1, 10):
        await start(durable, f"invoice/{number}", number)
    for number, answer in enumerate((True, True, False)):
        await start(durable, f"refund/{number}")
        await durable.arrive(f"refund/{number}", "approved", answer)
    for workflow in ("refund/8841", "contract/lena", "subscription/ada", "sync/warehouse-3"):
        await start(durable, workflow)
    await start(durable, HOSTILE, "<img src=x onerror=alert(1)>")
    await start(durable, f"note/{HIDDEN}", "\u200bhidden")
    async with asyncio.timeout(60):
        await Worker(durable, name="web-1", log_messages=False).settle(BODIES)
    await start(durable, "invoice/10", 10)


def filled(url: str) -> str:
    """Fills the store at a URL, and gives the URL back."""

    async def filling() -> None:
        async with durable_core.open(url) as durable:
            await fill(durable)

    asyncio.run(filling())
    return url


async def work(url: str, name: str) -> None:
    """Works until somebody kills the process."""
    async with durable_core.open(url, lease=timedelta(seconds=10)) as durable:
        await Worker(durable, name=name, log_messages=False).run(BODIES)


if __name__ == "__main__":
    asyncio.run(work(*sys.argv[1:]))
