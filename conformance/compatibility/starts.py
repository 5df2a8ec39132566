"""Run with the code of a release: leaves workflows that were started together, and have not run.

    python -m conformance.compatibility.starts COMMAND LAYOUT URL

work      starts the workflows, and is killed
report    prints what the release reads from the store

On Postgres, such starts share their inserts in `workflow_start_all_v1` of migration 14. That
function leaves the last three workflows below to `workflow_start_v1`.
"""

from __future__ import annotations

import asyncio
from datetime import timedelta

from conformance.compatibility.layouts import Layout
from conformance.compatibility.workflows import CENTURY, SOON
from conformance.compatibility.writing import die, run_command
from durable_flow.runtime import start, start_many

# The input of each is its id.
BATCH = "parcel/c", "parcel/a", "parcel/b"  # one `start_many` with tags, in this order
PLAIN = "parcel/plain-1", "parcel/plain-2"  # started concurrently with all the rest
URGENT = "parcel/urgent"
OVERDUE = "parcel/overdue"  # its delay has passed
DISTANT = "parcel/distant"  # its delay ends in a century
EXPIRED = "parcel/expired"  # its deadline has passed
ELSEWHERE = "parcel/elsewhere"  # in the queue "other"
TWICE = "parcel/twice"
MESSAGED = "parcel/messaged"  # a message came before its start
SUPPLIED = "parcel/supplied"  # its input was written with `supply`, which wakes nothing

TAGS = {"shop": "north"}


async def work(layout: Layout, url: str) -> None:
    """Starts the workflows, and kills this process."""
    async with layout.open(url) as store:
        await start_many(store, {one: one for one in BATCH}, tags=TAGS)
        await store.deliver(MESSAGED, "fragile")
        await store.checkpointer.supply(SUPPLIED, "input", SUPPLIED)
        await asyncio.gather(
            *(start(store, one, one) for one in (*PLAIN, TWICE, TWICE, MESSAGED, SUPPLIED)),
            start_many(store, {URGENT: URGENT}, ahead=timedelta(hours=1)),
            start(store, OVERDUE, OVERDUE, delay=SOON),
            start(store, DISTANT, DISTANT, delay=CENTURY),
            start(store, EXPIRED, EXPIRED, deadline=SOON),
            start(store, ELSEWHERE, ELSEWHERE, queue="other"),
        )
        die()


if __name__ == "__main__":
    run_command(work, None)
