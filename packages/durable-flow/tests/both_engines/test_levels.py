"""A store that has only some levels of the contract does what those levels promise."""

from datetime import timedelta
from typing import get_protocol_members

import pytest

import durable_core
import durable_flow
from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_core import Finished, Retry, contract
from durable_core.errors import Misconfigured
from durable_flow import entity, workflow
from durable_flow.runtime import cancel, last_told, start, status, tell

HOUR = timedelta(hours=1)


class Only:
    """Has only some members of a store, and of its halves."""

    def __init__(self, inner, members):
        self._inner, self._members = inner, members

    def __getattr__(self, name):
        if name not in self._members:
            raise AttributeError(name)
        found = getattr(self._inner, name)
        return Only(found, self._members) if name in ("checkpointer", "scheduler") else found


def up_to(level, clock=None):
    protocols = [one for lower in range(1, level + 1) for one in contract.LEVELS[lower]]
    members = {name for protocol in protocols for name in get_protocol_members(protocol)}
    return Only(MemoryDurable(clock=clock), members)


@pytest.mark.parametrize("level", [1, 2])
def test_no_protocol_follows_from_the_levels_below_it(level):
    store = up_to(level)
    parts = store, store.checkpointer, store.scheduler
    higher = [one for above in range(level + 1, 4) for one in contract.LEVELS[above]]
    offered = [one for one in higher if any(contract.offers(part, one) for part in parts)]
    assert offered == [contract.Watcher]  # what `Watchable` yields has two methods of `Durable`


@pytest.mark.parametrize("engine", [durable_core, durable_flow.runtime], ids=["core", "flow"])
async def test_level_1_runs_steps_retries_timers_signals_and_messages(engine):
    clock = ManualClock()
    store = up_to(1, clock)
    failures = [ConnectionError("once")]

    async def charge(cents: int) -> int:
        if failures:
            raise failures.pop()
        return cents

    async def order(run):
        cents = await run.step("charge", charge, await run.input(int), retry=Retry())
        await run.sleep("cool off", HOUR)
        is_approved = await run.awaiting("approved", bool)
        (note,) = await run.receive("notes", str, after=None)
        return [cents, is_approved, note.value]

    await engine.start(store, "order/1", 250)
    for _ in range(3):
        await engine.Worker(store).settle([order])
        clock.advance(2 * HOUR)
    await engine.signal(store, "order/1", "approved", True)
    await engine.send(store, "order/1", "gift")
    await engine.Worker(store).settle([order])
    assert await engine.result(store, "order/1") == Finished([250, True, "gift"])


async def test_without_level_2_a_feature_is_refused():
    with pytest.raises(Misconfigured, match="Starter"):
        await start(up_to(1), "order/1", 250, delay=HOUR)
    with pytest.raises(Misconfigured, match="Catalog"):
        await status(up_to(1), "order/1")


@entity(steps=False)
def basket(request: durable_flow.CurrentRequest, item: str, items: list[str]) -> int:
    items.append(item)
    return len(items)


async def pack() -> str:
    tell("packing")
    tell("packed")
    return "parcel"


@workflow(retry=Retry())
async def ship(run: durable_flow.Run) -> str:
    parcel = await run.step("pack", pack)
    await run.awaiting("collected", bool)
    return parcel


@pytest.mark.parametrize("level", [2, 3])
async def test_level_3_changes_no_result(level):
    store = MemoryDurable() if level == 3 else up_to(level)
    for number in 1, 2:
        await start(store, f"ship/{number}")
    for item in "tea", "milk", "tea":
        await basket.send(store, "ada", item, once=item)
    await durable_flow.runtime.signal(store, "ship/1", "collected", True)
    await durable_flow.Worker(store).settle([ship, basket])
    await cancel(store, "ship/2")
    await durable_flow.Worker(store).settle([ship, basket])

    assert await basket.state(store, "ada") == ["tea", "milk"]
    assert await durable_flow.runtime.result(store, "ship/1", wait=HOUR) == Finished("parcel")
    assert (await last_told(store, "ship/1")).value == "packed"
    assert (await status(store, "ship/1")).state == "finished"
    assert [run.id for run in await ship.runs(store, status="cancelled")] == ["ship/2"]
