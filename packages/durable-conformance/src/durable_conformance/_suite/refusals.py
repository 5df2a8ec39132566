"""Calls that are refused or find nothing, repeated more often than a pool has connections."""

from contextlib import (
    suppress,
)
from functools import partial

from durable_conformance._suite._common import (
    begun,
    unencodable,
)
from durable_conformance._suite._reads import Call
from durable_conformance._support.case import shows
from durable_conformance._support.context import LONG, NOW, Bench
from durable_conformance._support.expect import (
    answers,
    holds,
)
from durable_core import contract
from durable_core.contract import (
    Turn,
    offers,
)
from durable_core.errors import (
    Fenced,
    NotAsked,
    NotEncodable,
    Unread,
)
from durable_core.keys import (
    INPUT,
)

_REPEATS = 110


async def _prepare_refusals(bench: Bench, old: Turn, current: Turn) -> dict[str, Call]:
    """Returns the calls that end early, for a workflow with a superseded and a current turn."""
    durable, store, scheduler = bench.durable, bench.checkpointer, bench.scheduler
    workflow, unknown, bad = old.holder.workflow, bench.workflow(), unencodable(bench)
    await store.append(workflow, 1, once="once")
    calls: dict[str, Call] = {
        "a fenced record": lambda: store.record(old.holder, "k", 1),
        "a fenced restart": lambda: store.restart(old.holder, 1),
        "a fenced finish": lambda: durable.finish(old, 1),
        "a finish before a message": lambda: durable.finish(current, 1, seen=""),
        "a record that cannot be encoded": lambda: store.record(current.holder, "k", bad),
        "a record under a used key": lambda: store.record(current.holder, INPUT, 2),
        "a supply under a used key": lambda: store.supply(workflow, INPUT, 2),
        "a repeated append": lambda: store.append(workflow, 1, once="once"),
        "a refused claim": lambda: store.claim(workflow, LONG, LONG),
        "an extend of a lost claim": lambda: store.extend(old.holder, LONG, LONG),
        "a renew of a lost claim": lambda: store.renew(old.holder, LONG),
        "a release of a lost claim": lambda: store.release(old.holder),
        "a stale renew": lambda: scheduler.renew(old.delivery),
        "a stale done": lambda: scheduler.done(old.delivery),
        "a stale wake_at": lambda: scheduler.wake_at(old.delivery, old.delivery.due),
        "a stale give_up": lambda: scheduler.give_up(old.delivery, "reason"),
        "a take from an empty queue": lambda: scheduler.next_delivery(NOW),
        "a message for nobody": lambda: durable.deliver(unknown, 1, asked=True),
        "a result of nobody": lambda: durable.result(unknown),
        "a delete of nobody": lambda: durable.delete(unknown),
    }
    if bench.description.co_commits:
        calls["an unasked answer"] = lambda: durable.arrive(workflow, "k", 1, asked=True)
        calls["a stale pause"] = lambda: durable.pause(old, None)
        calls["a begin on an empty queue"] = lambda: durable.begin(NOW, LONG)
    if "effects" in bench.harness.offers and bench.description.transacts:
        effect = bench.effects.add("counter", 1)
        calls["a fenced transact"] = partial(store.transact, old.holder, "k", effect)
    if "streams" in bench.harness.offers:
        calls["a fenced publish"] = partial(bench.streams.publish, old.holder, "step", [1])
    if "places" in bench.harness.offers:
        enter = partial(bench.places.enter, most=1)
        await enter(current.holder, workflow, "first")
        calls["an enter of a full limit"] = partial(enter, current.holder, workflow, "second")
        calls["a fenced enter"] = partial(enter, old.holder, workflow, "second")
    if offers(durable, contract.Tags):
        calls["a fenced tag"] = partial(durable.tag, old.holder, {"k": "v"})
    return calls


@shows("ANY-REFUSALS")
async def they_use_up_nothing(bench: Bench) -> None:
    """After each of many refusals the instance works, commits its writes, and blocks nobody."""
    other = await bench.open()
    old = await begun(bench)
    workflow = old.holder.workflow
    await bench.durable.hand_back(old, NOW)
    current = await bench.turn(workflow)

    async def refuse(call: Call) -> None:
        with suppress(Fenced, NotAsked, NotEncodable, Unread):
            await call()

    for name, call in (await _prepare_refusals(bench, old, current)).items():
        for number in range(1, _REPEATS + 1):
            await answers(refuse(call), f"{name}, for time number {number}")
        for writer, reader in ((other, bench.durable), (bench.durable, other)):
            key = bench.workflow("key")
            await answers(writer.checkpointer.supply(workflow, key, 1), f"supply after {name}")
            await answers(writer.scheduler.make_due(workflow), f"make_due after {name}")
            records = await answers(reader.checkpointer.load(workflow), f"load after {name}")
            holds(
                key in records, f"after {name}, each instance sees the other's write", "it does not"
            )
