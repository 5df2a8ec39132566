"""Sagas, cut-off attempts and the markers of parents that a release stored keep their meaning."""

import pytest

from conformance.compatibility import sagas
from conformance.compatibility.cases import cases_of
from conformance.compatibility.sagas import Shop
from conformance.compatibility.test_stored_in_flight import ends_of, restored
from durable_console._service.recovery.supplying import check_result, find_target, supply
from durable_core import Failed, Finished
from durable_flow.runtime import Worker, cancel, result, revive, signal, status

UNDONE = Finished("undone: not approved")


async def check_parents(store, shop):
    """Without its marker, the crashed parent would ship what its child has restocked."""
    crashed, awaiting = f"order/{sagas.CRASHED}", f"order/{sagas.AWAITING}"
    assert sagas.CRASH_MARKER in await store.checkpointer.load(crashed)
    assert sagas.WAIT_MARKER in await store.checkpointer.load(awaiting)
    async with Worker(store).running(shop.bodies):
        ends = await ends_of(store, [crashed, awaiting])
    assert isinstance(ends[crashed], Failed)
    assert ends[awaiting].cancelled
    assert shop.done[awaiting] == ["refund"]
    assert shop.done[f"shipment/{sagas.CRASHED}"] == shop.done[f"shipment/{sagas.AWAITING}"] == []


async def check_sagas(store, shop):
    expected = {
        sagas.OPEN: (UNDONE, ["refund", "release"]),
        sagas.ALSO_OPEN: (Finished("completed"), []),
        sagas.HALF_UNDONE: (UNDONE, ["release"]),
        sagas.UNDONE: (UNDONE, []),
    }
    await signal(store, sagas.OPEN, "approved", False)
    await signal(store, sagas.ALSO_OPEN, "approved", True)
    for one in expected:
        await signal(store, one, "close", True)
    await cancel(store, sagas.BROKEN)
    await cancel(store, sagas.COMPLETED)
    assert await revive(store, sagas.TRIP)
    await Worker(store).settle(shop.bodies)

    assert {one: (await result(store, one), shop.done[one]) for one in expected} == expected
    assert shop.done[sagas.BROKEN] == ["refund", "release"]
    assert (await result(store, sagas.COMPLETED)).cancelled
    assert "undone: not approved" in (await result(store, sagas.TRIP)).reason
    assert shop.done[sagas.COMPLETED] == shop.done[sagas.TRIP] == []


async def check_cut_off_steps(store, shop):
    for one in sagas.UNKNOWN, sagas.LOST:
        target = await find_target(store, await status(store, one), "send", is_safe=True)
        with pytest.raises(ValueError, match="str"):  # the type in the attempt's marker
            check_result(target, 7, is_safe=True, in_shell=True)
        await supply(store, target, "by hand", is_safe=True)
    for one in sagas.SUPPLIED:
        assert await revive(store, one)
    await Worker(store).settle(shop.bodies)
    for one in sagas.UNKNOWN, sagas.LOST, *sagas.SUPPLIED:
        assert (await result(store, one), shop.done[one]) == (Finished("by hand"), [])


@cases_of("sagas")
async def test_sagas_attempts_and_markers_keep_their_meaning(fixture):
    shop = Shop()
    async with restored(fixture) as (store, _):
        await check_parents(store, shop)
        await check_sagas(store, shop)
        await check_cut_off_steps(store, shop)
