"""Child workflows, and workflows that wait for another's end."""

import asyncio
from datetime import timedelta

from conformance.compatibility.histories.outside import (
    Declined,
    do,
)
from conformance.compatibility.histories.script import (
    OPERATOR,
    TWICE,
    call,
    started,
)
from conformance.compatibility.writing import force_retry
from durable_flow import (
    Cancelled,
    Run,
    StepFailed,
    result_of,
    workflow,
)


@workflow(retry=TWICE)
async def shipment(run: Run) -> str:
    try:
        await run.step("pack", do, "pack", failures=(Declined,))
        await run.sleep("drive", timedelta(seconds=20))
    except Cancelled:
        await run.step("unpack", do, "unpack")
        raise
    return "delivered"


@workflow(retry=TWICE)
async def sale(run: Run) -> str:
    delivered = await run.child("ship", shipment, "parcel")
    await run.step("bill", do, "bill")
    return delivered


@workflow(retry=TWICE)
async def forgiving(run: Run) -> str:
    try:
        return await run.child("ship", shipment, "parcel")
    except StepFailed:
        return await run.step("refund", do, "refund")


@workflow(retry=TWICE)
async def hasty(run: Run) -> str:
    try:
        async with asyncio.timeout(12):
            return await run.child("ship", shipment, "parcel", cancellable=True)
    except TimeoutError:
        return await run.step("refund", do, "refund")


@workflow(retry=TWICE)
async def shielded(run: Run) -> str:
    return await asyncio.shield(run.child("ship", shipment, run.idempotency_key("ship")))


@workflow(retry=TWICE)
async def grandparent(run: Run) -> str:
    return await run.child("sell", sale, "inner")


@workflow(retry=TWICE)
async def watcher(run: Run) -> str:
    ended = await result_of(run, "shipped", shipment, "parcel", timeout=timedelta(seconds=35))
    return type(ended).__name__


CANCEL_CHILD = call(shipment.cancel, "parcel", at=12)
WATCHED = started(watcher, shipment, delay=timedelta(seconds=1)).with_moves(
    "a parcel", call(shipment.start, "parcel")
)

SCRIPTS = [
    started(sale, shipment),
    started(sale, shipment).down("pack").retried(),
    started(sale, shipment)
    .down("pack")
    .retried(shipment.id("parcel"), force_retry)
    .with_moves("then its parent", call(sale.revive, 1, at=50)),
    started(sale, shipment).down("pack").cancelled(OPERATOR),
    started(sale, shipment).cancelled("pack"),
    started(sale, shipment).cancelled(12).down("unpack").retried(),
    started(sale, shipment).with_moves("the child is cancelled", CANCEL_CHILD),
    started(forgiving, shipment).refusing("pack"),
    started(hasty, shipment),
    started(shielded, shipment).cancelled(12),
    started(grandparent, sale, shipment).down("pack").retried(),
    started(grandparent, sale, shipment).cancelled(12),
    WATCHED,
    WATCHED.with_moves("which is cancelled", CANCEL_CHILD),
]
