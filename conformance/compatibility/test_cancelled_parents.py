"""A cancelled parent waits for its revived child, unless a worker of 0.8 runs the parent."""

import asyncio

import pytest

from conformance.compatibility import dumps
from conformance.compatibility.cases import case_in_turn
from conformance.compatibility.layouts import LAYOUTS
from conformance.compatibility.releases import RELEASES
from conformance.compatibility.test_revived_parents import worker
from durable_core import Failed, Finished, cancel, result, revive, start

CASES = [case_in_turn(RELEASES["4cfbd26c"], "cancelled-sqlite", "sqlite")]


@pytest.mark.parametrize("is_rolled_back", [False, True])
@pytest.mark.parametrize(("release", "layout"), CASES)
async def test_a_parent_waits_for_a_child_on_an_old_worker(
    release, layout, is_rolled_back, checkout
):
    old = checkout(release).environment()
    with dumps.empty(layout) as url:
        async with (
            LAYOUTS[layout].open(url, queue="orders") as store,
            worker(layout, url, "orders", None) as parent,
            worker(layout, url, "orders", old) as old_parent,
            worker(layout, url, "shipments", old) as child,
            asyncio.timeout(100),
        ):
            await start(store, "order/1")
            for work in parent, child, parent:
                assert await work() == "idle"
            assert await revive(store, "order/1")
            assert [await parent(), await child()] == ["idle", "reported"]
            await cancel(store, "order/1", "enough")
            assert await parent() == "idle"
            assert await result(store, "order/1") is None

            assert await child() == "idle"
            while (ended := await result(store, "order/1")) is None:
                await (old_parent() if is_rolled_back else parent())
                await asyncio.sleep(0.1)
    assert ended == (Failed("enough", cancelled=True) if is_rolled_back else Finished("shipped"))
