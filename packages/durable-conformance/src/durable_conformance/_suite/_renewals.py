"""Prepares each kind of heartbeat, on the store object that has taken the work."""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from functools import partial

from durable_conformance._suite._common import started
from durable_conformance._suite._reads import Call
from durable_conformance._support.context import EVENTUALLY, LONG, Bench
from durable_conformance._support.expect import answers, same
from durable_core.contract import Durable


@dataclass(frozen=True)
class Renewal:
    """A workflow whose claim or delivery expires after one lease, unless `run` takes effect."""

    workflow: str
    run: Call
    has_a_claim: bool = True


async def _renew_a_claim(bench: Bench, store: Durable[object]) -> Renewal:
    holder = await bench.claim(bench.workflow(), LONG, store.scheduler.lease, by=store.checkpointer)
    return Renewal(holder.workflow, partial(store.checkpointer.renew, holder, LONG))


async def _extend_a_claim(bench: Bench, store: Durable[object]) -> Renewal:
    lease = store.scheduler.lease
    holder = await bench.claim(bench.workflow(), lease, lease, by=store.checkpointer)
    return Renewal(holder.workflow, partial(store.checkpointer.extend, holder, LONG, LONG))


async def _renew_a_delivery(bench: Bench, store: Durable[object]) -> Renewal:
    await store.scheduler.make_due(workflow := bench.workflow())
    delivery = await bench.take(workflow, by=store.scheduler)
    return Renewal(workflow, partial(store.scheduler.renew, delivery), has_a_claim=False)


async def _renew_a_turn(bench: Bench, store: Durable[object]) -> Renewal:
    workflow = await started(bench)
    turns = await answers(store.begin(EVENTUALLY, LONG), f"begin, with {workflow!r} due")
    same([turn.holder.workflow for turn in turns], [workflow], "the workflows that begin returns")
    return Renewal(workflow, partial(store.renew, turns[0]))


RENEWALS: Mapping[str, Callable[[Bench, Durable[object]], Awaitable[Renewal]]] = {
    "checkpointer.renew": _renew_a_claim,
    "checkpointer.extend": _extend_a_claim,
    "scheduler.renew": _renew_a_delivery,
    "renew": _renew_a_turn,
}
"""The function that prepares each kind of heartbeat, by method."""
