"""The sagas that no retry can make wrong, so that no warning excuses a fault.

Each returns after its compensation. Its branches and children return their failures too, and the
compensation never runs out of attempts.
"""

import asyncio
import sys

from conformance.scenarios.operators.family import family
from conformance.scenarios.operators.fates import DIES, DOWN, GIVES_UP, SLOW
from conformance.scenarios.operators.move import BACKOFF
from conformance.scenarios.operators.services import step
from conformance.scenarios.stories.library.shared import ONCE
from durable_core import Cancelled, GiveUp, Retry, StepFailed
from durable_flow import workflow
from durable_flow.runtime import Run

FOREVER = Retry(attempts=sys.maxsize, first=BACKOFF, most=BACKOFF)
ENDS = StepFailed, GiveUp, Cancelled
FATES = {
    "charge": DOWN | GIVES_UP | SLOW,
    "ship": DOWN | GIVES_UP | SLOW | DIES,
    "refund": DOWN | SLOW | DIES,
}


def saga(**options):
    return family(FATES, is_strict=True, may_crash_at_ends=True, **options)


def order_with_except(deliver, caught=ENDS, refund_retry=FOREVER):
    @workflow
    async def order(run: Run) -> bool:
        try:
            await step(run, "charge", retry=ONCE)
            await deliver(run)
        except caught:
            await step(run, "refund", retry=refund_retry)
            return False
        return True

    return order


def order_with_finally(deliver, caught=ENDS):
    @workflow
    async def order(run: Run) -> bool:
        is_done = False
        try:
            await step(run, "charge", retry=ONCE)
            is_done = await deliver(run)
        except caught:
            pass
        finally:
            if not is_done:
                await step(run, "refund", retry=FOREVER)
        return is_done

    return order


async def attempt(call, caught=ENDS) -> bool:
    try:
        await call
    except caught:
        return False
    return True


async def ship(run: Run) -> None:
    await step(run, "ship", retry=ONCE)


async def ship_in_branches(run: Run, caught=ENDS) -> bool:
    calls = (step(run, f"ship {item}", retry=ONCE) for item in "ab")
    return all(await asyncio.gather(*(attempt(call, caught) for call in calls)))


@workflow
async def parcel(run: Run, item: str) -> bool:
    try:
        await step(run, f"ship {item}", retry=ONCE)
    except ENDS:
        await step(run, "alert", retry=FOREVER)  # a `GiveUp` is recorded only if a step follows
        return False
    return True


async def ship_in_children(run: Run) -> bool:
    return all(await run.children("send", parcel, ["a", "b"]))


@saga()
def saga_of_steps():
    return [order_with_except(ship)]


@saga(has_deadline=True)
def saga_of_steps_with_a_deadline():
    return [order_with_except(ship)]


@saga()
def saga_of_branches():
    return [order_with_finally(ship_in_branches)]


@saga(has_deadline=True)
def saga_of_branches_with_a_deadline():
    return [order_with_finally(ship_in_branches)]


@saga(depth=2)
def saga_of_children():
    return [order_with_finally(ship_in_children), parcel]


@saga(has_deadline=True, depth=2)
def saga_of_children_with_a_deadline():
    return [order_with_finally(ship_in_children), parcel]


@saga()
def saga_of_steps_that_fails_at_give_up():
    return [order_with_except(ship, caught=(StepFailed, Cancelled))]


@saga()
def saga_of_a_child_that_waits():
    @workflow
    async def shipment(run: Run) -> bool:
        try:
            await run.awaiting("packed", bool)
            await ship(run)
        except ENDS:
            await step(run, "alert", retry=FOREVER)
            return False
        return True

    return [order_with_finally(lambda run: run.child("send", shipment, 1)), shipment]
