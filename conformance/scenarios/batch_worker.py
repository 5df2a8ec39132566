"""Two entities with `steps=False`, and a worker process for them that is killed.

Run as `python -m conformance.scenarios.batch_worker PLACE`.
"""

import asyncio
import os
import signal
import sys
from uuid import uuid4

from conformance.scenarios.place import Place
from durable_flow import entity
from durable_flow.entities import CurrentRequest
from durable_flow.runtime import Worker

POISON = -1


@entity(steps=False)
def audit(request: CurrentRequest, coupon: str, coupons: list[str]) -> None:
    coupons.append(coupon)


@entity(steps=False)
def ledger(request: CurrentRequest, number: int, coupons: list[str]) -> str:
    """Each call has a result of its own, so one that is stored or passed on in vain shows."""
    if number == POISON:
        os.kill(os.getpid(), signal.SIGKILL)
    coupons.append(f"{number} {uuid4().hex[:8]}")
    if number % 10 == 0:
        request.then(audit, request.key, coupons[-1])
    return coupons[-1]


async def work(place: Place) -> None:
    async with place.open() as store:
        await Worker(store, crashes=1).run([ledger, audit])


if __name__ == "__main__":
    asyncio.run(work(Place.told(sys.argv[1])))
