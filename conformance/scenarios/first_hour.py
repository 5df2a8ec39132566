"""What newcomers look for, as workflows, and workers for them that are killed.

Run as `python -m conformance.scenarios.first_hour PLACE`.

A worker is killed just after each record that it writes, and once inside an effect. Then the next
one begins.
"""

import asyncio
import os
import signal
import sys
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from datetime import date, datetime, timedelta
from decimal import Decimal
from pathlib import Path

from pydantic import BaseModel

from conformance.scenarios.place import Place
from durable_core import Cancelled, Retry, StepFailed
from durable_flow.limit import Limit
from durable_flow.runtime import Again, Run, Worker, tell
from durable_flow.runtime.events import Event, StepRecorded

QUICK = Retry(attempts=3, first=timedelta(milliseconds=10), most=timedelta(milliseconds=20))
_IS_KILLED = "KILLED"  # set where a worker may be killed


def note(line: str) -> int:
    """Leave a line that survives whatever comes next, and say how often it stands there."""
    log = Path(os.environ["FOLDER"], "log")
    with log.open("a+") as file:
        file.write(f"{line}\n")
        file.flush()
        file.seek(0)
        return file.read().splitlines().count(line)


def killed() -> None:
    """End the process as a power cut would, where it is one of those that are killed."""
    if _IS_KILLED in os.environ:
        os.kill(os.getpid(), signal.SIGKILL)


def called(step: str, *, dies: bool = False) -> int:
    """Say how often a step's effect has begun; with `dies` the first call kills the process."""
    count = note(f"began {step}")
    if dies and count == 1:
        killed()
    return count


# A step that is tried again, beside another one


async def unreadable() -> str:
    called("ocr", dies=True)
    raise ConnectionError("hung up")


async def beside() -> str:
    called("beside")
    return "beside"


async def retried(run: Run) -> list[str]:
    async with asyncio.TaskGroup() as group:
        other = group.create_task(run.step("beside", beside))
        try:
            await run.step("ocr", unreadable, retry=QUICK)
        except StepFailed as failed:
            return [failed.message, await other]
    return []


# The same for many


async def read(page: int) -> str:
    if called(f"page {page}") == 1 and page == 2:
        raise ConnectionError("hung up")
    if page == 3:
        raise ValueError("nobody can read that")
    return f"text {page}"


async def pages(run: Run) -> list[str]:
    texts = await run.each(
        "page", read, range(5), at_once=2, retry=QUICK, failures=(ValueError,), return_failures=True
    )
    return [text.message if isinstance(text, StepFailed) else text for text in texts]


# Typed values


class Order(BaseModel):
    item: str
    due: date


@dataclass
class Offer:
    price: Decimal
    due: datetime


async def offered(order: Order) -> Offer:
    called("offer")
    return Offer(Decimal("12.50"), datetime.fromisoformat(f"{order.due}T08:00:00+02:00"))


async def typed(run: Run) -> Offer:
    return await run.step("offer", offered, await run.input(Order))


# A schedule


async def report(due: datetime) -> None:
    called(f"report {due.isoformat()}")


async def nightly(run: Run) -> None:
    due = await run.input(datetime)
    await run.step(f"report {due.isoformat()}", report, due)


# Cancelled, with a child


async def tidied(what: str) -> None:
    called(f"tidy {what}", dies=what == "the desk")


async def child(run: Run) -> None:
    try:
        await run.awaiting("never", bool)
    finally:
        await run.step("tidy the room", tidied, "the room")


async def cancelled(run: Run) -> None:
    try:
        await run.child("child", f"child/{run.workflow}", returns=type(None))
    except Cancelled:
        await run.step("tidy the desk", tidied, "the desk")
        raise


# A child that fails, in a loop without an end


async def failing(run: Run) -> None:
    called("failing", dies=True)
    raise ValueError("no such page")


async def loop(run: Run) -> Again[int] | str:
    turn = await run.input(int)
    try:
        await run.child("child", f"failing/{turn}", returns=type(None))
    except StepFailed as failed:
        return Again(turn + 1) if turn < 3 else f"{turn}: {failed.kind}"
    return "no failure"


# Answered


async def paid() -> None:
    called("pay", dies=True)


async def asked(run: Run) -> str:
    if not await run.awaiting("approved", bool):
        return "refused"
    await run.step("pay", paid)
    return "paid"


# Told


async def counted() -> int:
    called("count")
    for number in range(3):
        tell(number)
    return 3


async def telling(run: Run) -> int:
    await run.tell("begins", "begins")
    return await run.step("count", counted)


# Limited


async def served(customer: str) -> None:
    called(f"serve {customer}")


async def limited(run: Run) -> str:
    customer = await run.input(str)
    await run.step(f"serve {customer}", served, customer, limit=Limit("service", at_once=1))
    return customer


# One function for ids without a slash


async def plain(run: Run) -> str:
    called("plain", dies=True)
    return await run.step("beside", beside)


BODIES: Sequence[Callable[[Run], Awaitable[object]]] = (
    retried,
    nightly,
    cancelled,
    child,
    loop,
    failing,
    asked,
    telling,
)


def recorded(event: Event) -> None:
    """Be killed just after a record."""
    if isinstance(event, StepRecorded) and event.first:
        note(f"recorded {event.key}")
        killed()


async def work(place: Place) -> None:
    async with place.open() as durable:
        await Worker(durable, observer=recorded, retry=QUICK).run(
            {"": plain} | {getattr(body, "__name__", ""): body for body in BODIES}
        )


if __name__ == "__main__":
    while (life := os.fork()) != 0:  # what is imported need not be imported again for each
        os.waitpid(life, 0)
    asyncio.run(work(Place.told(sys.argv[1])))
