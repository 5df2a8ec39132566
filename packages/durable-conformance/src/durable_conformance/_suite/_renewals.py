"""Prepares each kind of heartbeat, so that it turns a short lease into a long one."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from functools import partial

from durable_conformance._suite._common import begun
from durable_conformance._suite._reads import Call
from durable_conformance._support.context import LONG, Bench
from durable_core.contract import Durable


@dataclass(frozen=True)
class Renewal:
    """A workflow whose claim or delivery expires after one window, unless `run` takes effect."""

    workflow: str
    run: Call
    has_a_claim: bool = True


async def _renew_a_claim(bench: Bench, renewer: Durable[object]) -> Renewal:
    holder = await bench.claim(bench.workflow(), LONG, bench.window)
    return Renewal(holder.workflow, partial(renewer.checkpointer.renew, holder, LONG))


async def _extend_a_claim(bench: Bench, renewer: Durable[object]) -> Renewal:
    holder = await bench.claim(bench.workflow(), bench.window, bench.window)
    return Renewal(holder.workflow, partial(renewer.checkpointer.extend, holder, LONG, LONG))


async def _renew_a_delivery(bench: Bench, renewer: Durable[object]) -> Renewal:
    await bench.scheduler.make_due(workflow := bench.workflow())
    delivery = await bench.take(workflow)
    return Renewal(workflow, partial(renewer.scheduler.renew, delivery), has_a_claim=False)


async def _renew_a_turn(bench: Bench, renewer: Durable[object]) -> Renewal:
    turn = await begun(bench)
    return Renewal(turn.holder.workflow, partial(renewer.renew, turn))


RENEWALS: Mapping[str, Callable[[Bench, Durable[object]], Awaitable[Renewal]]] = {
    "checkpointer.renew": _renew_a_claim,
    "checkpointer.extend": _extend_a_claim,
    "scheduler.renew": _renew_a_delivery,
    "renew": _renew_a_turn,
}
"""By method. Each takes a store object whose lease is long."""
