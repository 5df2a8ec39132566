"""Kept wakeups, owed and left-out undos and a supplied child of a release keep their meaning."""

from conformance.compatibility import keepers
from conformance.compatibility.cases import cases_of
from conformance.compatibility.keepers import Shop
from conformance.compatibility.test_stored_in_flight import ends_of, restored
from durable_core import Finished
from durable_flow._saga.records import left_out_in, open_undos
from durable_flow.runtime import Worker, cancel, result, revive, send, signal


async def check_kept_wakeups(store, shop):
    """A worker that waits takes them from their dead keeper."""
    expected = {keepers.KEPT_DUE: Finished("before"), keepers.KEPT_WAITING: Finished("after")}
    async with Worker(store).running(shop.bodies):
        await send(store, keepers.KEPT_WAITING, "after")
        assert await ends_of(store, expected) == expected
    assert shop.done == {}


async def check_open_sagas(store, shop):
    cancelled, repaired = keepers.OWING
    assert open_undos(await store.checkpointer.load(cancelled)) == ["undo: void", "undo: refund"]
    await cancel(store, cancelled)
    assert await revive(store, repaired)
    await Worker(store).settle(shop.bodies)
    assert shop.done[cancelled] == ["void", "refund"]
    assert (await result(store, repaired), shop.done[repaired]) == (Finished("shipped"), ["ship"])
    for one in keepers.OWING:
        assert open_undos(await store.checkpointer.load(one)) == []


async def check_left_out_undo(store, shop):
    assert left_out_in(await store.checkpointer.load(keepers.LEFT_OUT)) == ["undo: void"]
    await signal(store, keepers.LEFT_OUT, "close", True)
    await Worker(store).settle(shop.bodies)
    assert await result(store, keepers.LEFT_OUT) == Finished("LookupError in ship")
    assert shop.done[keepers.LEFT_OUT] == []


async def check_supplied_child(store, shop):
    assert await revive(store, keepers.PARENT)
    await Worker(store).settle(shop.bodies)
    assert await result(store, keepers.PARENT) == Finished("by hand")
    assert shop.done[keepers.CHILD] == []


@cases_of("keepers")
async def test_hints_undos_and_supplied_children_keep_their_meaning(fixture):
    shop = Shop()
    async with restored(fixture) as (store, _):
        await check_kept_wakeups(store, shop)
        await check_open_sagas(store, shop)
        await check_left_out_undo(store, shop)
        await check_supplied_child(store, shop)
