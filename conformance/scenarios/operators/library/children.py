"""Orders whose descendants ship."""

import asyncio
from datetime import timedelta

from conformance.scenarios.operators.family import family
from conformance.scenarios.operators.fates import DIES, DOWN, SLOW
from conformance.scenarios.operators.services import step
from conformance.scenarios.stories.library.shared import NEVER_TWICE, ONCE
from durable_core import Cancelled
from durable_flow import BlockingRun, workflow
from durable_flow.runtime import Run


@workflow
async def shipment(run: Run) -> None:
    await step(run, "ship", retry=ONCE)


def order_with(child):
    @workflow
    async def order(run: Run) -> None:
        try:
            await step(run, "charge")
            await run.child("deliver", child, 1)
        except Cancelled:
            await step(run, "refund", retry=ONCE)
            raise

    return order


@family({"ship": DOWN | SLOW, "refund": DOWN})
def parent_and_child():
    return [order_with(shipment), shipment]


@family({"ship": DOWN, "refund": DOWN})
def child_that_waits():
    @workflow
    async def parcel(run: Run) -> None:
        await run.awaiting("packed", bool)
        await step(run, "ship", retry=ONCE)

    return [order_with(parcel), parcel]


@family({"ship": DOWN}, depth=2)
def child_beside_a_wait():
    @workflow
    async def order(run: Run) -> None:
        try:
            await step(run, "charge")
            await asyncio.gather(run.awaiting("paid", bool), run.child("deliver", parcel, 1))
        except Cancelled:
            await step(run, "refund", retry=ONCE)
            raise

    @workflow
    async def parcel(run: Run) -> None:
        await step(run, "ship a", retry=ONCE)
        await run.awaiting("packed", bool)
        await step(run, "ship b")

    return [order, parcel]


@family({"ship": DOWN | SLOW, "refund": DOWN}, has_deadline=True)
def deadline():
    return [order_with(shipment), shipment]


@family({"ship": DOWN | SLOW})
def three_levels():
    @workflow
    async def parcel(run: Run) -> None:
        await step(run, "ship", retry=NEVER_TWICE)

    @workflow
    async def delivery(run: Run) -> None:
        await run.child("send", parcel, 1)

    return [order_with(delivery), delivery, parcel]


@workflow(name="parcel")
async def parcel_of_an_item(run: Run, item: str) -> None:
    if item == "b":  # its sibling's failure has ended the parent by then
        await run.sleep("pack", timedelta(seconds=1))
    await step(run, f"ship {item}", retry=ONCE)


@family({"ship": DOWN | SLOW}, depth=2)
def grandchildren_in_a_gather():
    @workflow
    async def delivery(run: Run) -> None:
        await asyncio.gather(*(run.child(item, parcel_of_an_item, item, item) for item in "ab"))

    return [order_with(delivery), delivery, parcel_of_an_item]


@family({"ship": DOWN | SLOW}, depth=1)
def grandchildren_in_a_task_group():
    """Both fail, one is retried by its id, and the root is cancelled during that one's step."""

    @workflow
    async def delivery(run: Run) -> None:
        async with asyncio.TaskGroup() as group:
            for item in "ab":
                group.create_task(run.child(item, parcel_of_an_item, item, item))

    return [order_with(delivery), delivery, parcel_of_an_item]


@family({"ship": DOWN | SLOW}, depth=1)
def grandchildren_below_a_task_group():
    @workflow
    async def delivery(run: Run, item: str) -> None:
        await run.child("send", parcel_of_an_item, item, item)

    @workflow
    async def order(run: Run) -> None:
        try:
            await step(run, "charge")
            async with asyncio.TaskGroup() as group:
                for item in "ab":
                    group.create_task(run.child(item, delivery, item, item))
        except* Cancelled:
            await step(run, "refund", retry=ONCE)
            raise

    return [order, delivery, parcel_of_an_item]


@family({"ship": DOWN | SLOW}, depth=2)
def fan_out():
    @workflow
    async def order(run: Run) -> None:
        try:
            await step(run, "charge")
            await run.children("send", parcel_of_an_item, ["a", "b"])
        except Cancelled:
            await step(run, "refund")
            raise

    return [order, parcel_of_an_item]


@family({"ship": DOWN, "refund": DOWN}, depth=2)
def children_in_a_gather_before_finally():
    @workflow
    async def parcel(run: Run, item: str) -> None:
        await step(run, f"ship {item}", retry=ONCE)

    @workflow
    async def order(run: Run) -> None:
        is_shipped = False
        try:
            await step(run, "charge")
            await asyncio.gather(*(run.child(item, parcel, item, item) for item in "ab"))
            is_shipped = True
        finally:
            if not is_shipped:
                await step(run, "refund", retry=ONCE)

    return [order, parcel]


@family({"ship": DIES | SLOW, "refund": DIES})
def at_most_once():
    @workflow
    async def parcel(run: Run) -> None:
        await step(run, "ship", at_most_once=True)

    @workflow
    async def order(run: Run) -> None:
        try:
            await step(run, "charge")
            await run.child("deliver", parcel, 1)
        except Cancelled:
            await step(run, "refund", at_most_once=True)
            raise

    return [order, parcel]


@family({"ship": DOWN | SLOW, "refund": DOWN})
def blocking_parent_with_finally():
    @workflow
    def order(run: BlockingRun) -> None:
        is_shipped = False
        try:
            step(run, "charge")
            run.child("deliver", shipment, 1)
            is_shipped = True
        finally:
            if not is_shipped:
                step(run, "refund", retry=ONCE)

    return [order, shipment]


@family({"ship": DOWN, "refund": DOWN}, may_crash_at_ends=True, depth=2)
def child_that_refunds():
    @workflow
    async def parcel(run: Run) -> None:
        is_shipped = False
        try:
            await step(run, "ship a")
            is_shipped = True
        finally:
            if not is_shipped:
                await step(run, "refund a", retry=ONCE)

    @workflow
    async def order(run: Run) -> None:
        await run.child("send", parcel, 1)

    return [order, parcel]


@family({"lock": DOWN, "ship": SLOW, "unlock": DOWN}, depth=2)
def children_that_clean_up():
    @workflow
    async def parcel(run: Run) -> None:
        await step(run, "lock", retry=ONCE)
        try:
            await step(run, "ship")
        finally:
            await step(run, "unlock", retry=ONCE)

    @workflow
    async def loan(run: Run) -> None:
        try:
            await run.awaiting("bought", bool)
        except Cancelled:
            await run.awaiting("returned", bool)
            raise

    @workflow
    async def order(run: Run) -> None:
        await asyncio.gather(run.child("send", parcel, 1), run.child("lend", loan, 1))

    return [order, parcel, loan]
