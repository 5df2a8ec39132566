"""The opener behind a store's URL, through which applications and the CLI pass their options."""

from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from dataclasses import replace
from typing import cast

from durable_conformance._suite._common import require
from durable_conformance._support.case import shows
from durable_conformance._support.context import LONG, Bench
from durable_conformance._support.expect import NotApplicable, answers, raises, same
from durable_conformance._support.marking import UNUSUAL, Marking
from durable_conformance.harness import Opening
from durable_core.contract import Durable


@asynccontextmanager
async def _by_url(
    bench: Bench, at: Opening | None = None, **options: object
) -> AsyncGenerator[Durable[object]]:
    require(bench, "opener")
    async with bench.harness.opener(at or bench.at)(**options) as opened:
        yield cast("Durable[object]", opened)


@shows("ANY-OPENER", real=True)
async def the_queue_is_passed_on(bench: Bench) -> None:
    """A wakeup goes to a store that was opened with the same queue, and to no other."""
    require(bench, "queues")
    async with _by_url(bench, queue="mail") as client:
        await client.scheduler.make_due(workflow := bench.workflow())
        async with _by_url(bench) as other:
            await bench.nothing_due("the wakeup is in another queue", by=other.scheduler)
        async with _by_url(bench, queue="mail") as worker:
            await bench.take(workflow, by=worker.scheduler)


@shows("ANY-OPENER", real=True)
async def the_lease_is_passed_on(bench: Bench) -> None:
    """The scheduler has the lease duration that the opener got."""
    async with _by_url(bench, lease=LONG / 8) as store:
        same(store.scheduler.lease, LONG / 8, "the lease duration")


@shows("ANY-OPENER", real=True)
async def the_codec_is_passed_on(bench: Bench) -> None:
    """A value that only the given codec takes is stored and read."""
    require(bench, "codec")
    workflow = bench.workflow()
    async with _by_url(bench, codec=Marking()) as store:
        await answers(store.arrive(workflow, "k", UNUSUAL), "arrive with a value of the codec")
        same(await store.checkpointer.load(workflow), {"k": UNUSUAL}, "load")


@shows("ANY-OPENER", real=True)
async def without_create_no_store_is_made(bench: Bench) -> None:
    """With `create=False` a datastore opens if it exists, and a mistyped one is refused."""
    if "create" in bench.harness.absent:
        raise NotApplicable(bench.harness.absent["create"])
    workflow = bench.workflow()

    async def load(at: Opening) -> object:
        async with _by_url(bench, at, create=False) as store:
            return await store.checkpointer.load(workflow)

    async with _by_url(bench) as store:
        await store.arrive(workflow, "k", 1)
        same(await answers(load(bench.at), "the opener with create=False"), {"k": 1}, "load")
    mistyped = replace(bench.at, folder=bench.at.folder / "typo", name=f"{bench.at.name}x")
    for attempt in ("first", "second"):
        await raises(load(mistyped), Exception, f"the {attempt} opening of an unknown datastore")
