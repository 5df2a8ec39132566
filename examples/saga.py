"""A saga: bookings are compensated when a later one fails, or the trip is cancelled.

python examples/saga.py [URL]
"""

import asyncio
import sys
from datetime import timedelta
from uuid import uuid4

from durable_flow import Finished, Retry, Run, Saga, Undone, serve, workflow

BOOKINGS = ("flight", "hotel", "car")

seats = {"flight": 1, "hotel": 1, "car": 0}


class SoldOut(Exception):
    pass


async def book(what: str, key: str) -> str:
    print(f"  booking a {what}")
    if not seats[what]:
        raise SoldOut(f"there is no {what}")
    return f"a {what}"


async def cancel(what: str, key: str) -> None:
    """Cancel the booking that was made with this key, if there is one."""
    print(f"  cancelling a {what}")


@workflow(retry=Retry.forever())
async def trip(run: Run) -> str:
    key = run.idempotency_key  # the service deduplicates by these keys
    try:
        async with Saga(run) as saga:
            # The undos come first: a worker may book, and crash before the result is recorded.
            for what in BOOKINGS:
                saga.undo(f"cancel {what}", cancel, what, key(what))
            for what in BOOKINGS:
                await run.step(what, book, what, key(what), failures=(SoldOut,))
    except Undone as undone:
        return undone.reason
    return "booked"


async def main(url: str = "sqlite:///examples.db") -> None:
    async with serve(url, trip) as store:
        key = uuid4()
        await trip.start(store, key)
        match await trip.result(store, key, wait=timedelta(minutes=1)):
            case Finished(outcome):
                print(outcome)
            case other:
                raise RuntimeError(f"the trip did not end: {other}")


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
