"""A worker of 0.9 completes and undoes sagas whose records it does not know, and the reverse."""

import asyncio
import sys
from datetime import timedelta
from subprocess import PIPE

import pytest

from conformance.compatibility import dumps, saga_endings
from conformance.compatibility.cases import case
from conformance.compatibility.layouts import LAYOUTS
from conformance.compatibility.releases import OF_CURRENT_FORMAT, ROOT
from conformance.compatibility.saga_endings import ONCE, Shop
from durable_core import Failed, Finished, Worker, cancel, result, revive, signal, start
from durable_core.history._cancellation import last_hold_up
from durable_flow._history.sagas import left_out_in, open_undos

PATIENCE = timedelta(minutes=2)
CASES = [
    case(release, store, store)
    for release in OF_CURRENT_FORMAT
    if release.version.startswith("0.9.")
    for store in ("sqlite", "postgres", "redis")
]
# the end of each order, and what the old worker does for it
EXPECTED = {
    "retried": (Finished("shipped"), ["ship"]),
    "cancelled": (Failed("no", cancelled=True), ["void", "refund"]),
    "declined": (Finished("undone None"), ["refund"]),
    "shielded": (Finished("shipped"), ["ship"]),
}


async def until_recorded(durable, name, is_there):
    async with asyncio.timeout(PATIENCE.total_seconds()):
        while True:
            if is_there(await durable.checkpointer.load(f"order/{name}")):
                return
            await asyncio.sleep(0.02)


async def leave_new_records(durable):
    shop = Shop(down=["ship", "void", "refund"])
    async with Worker(durable, retry=ONCE).running({"order": shop.order}):
        for name in EXPECTED:
            await start(durable, f"order/{name}", name)
        for name in "retried", "cancelled":
            assert isinstance(await result(durable, f"order/{name}", wait=PATIENCE), Failed)
            await until_recorded(durable, name, open_undos)
        await until_recorded(durable, "declined", left_out_in)
        await until_recorded(durable, "shielded", lambda records: "again:1:ship" in records)
        await cancel(durable, "order/shielded")
        await until_recorded(durable, "shielded", lambda records: last_hold_up(records).shielded)


@pytest.mark.parametrize(("release", "store"), CASES)
async def test_each_release_ends_the_sagas_of_the_other(release, store, checkout):
    with dumps.empty(store) as url:
        async with LAYOUTS[store].open(url) as durable:
            await leave_new_records(durable)
            await revive(durable, "order/retried")
            await cancel(durable, "order/cancelled", "no")
            await signal(durable, "order/declined", "seen", True)
            await start(durable, "order/old", "declined")

            command = [sys.executable, "-m", saga_endings.__name__, store, url]
            old = await asyncio.create_subprocess_exec(
                *command, cwd=ROOT, env=checkout(release).environment(), stdin=PIPE, stdout=PIPE
            )
            try:
                for name, (end, _) in EXPECTED.items():
                    assert await result(durable, f"order/{name}", wait=PATIENCE) == end
                await until_recorded(durable, "old", lambda records: "durable:undone 1" in records)
            finally:
                printed, _ = await old.communicate(b"\n")

            await signal(durable, "order/old", "seen", True)
            async with Worker(durable).running({"order": Shop().order}):
                assert await result(durable, "order/old", wait=PATIENCE) == Finished("undone ''")

    done = [line.split() for line in printed.decode().splitlines()]
    for name, (_, actions) in EXPECTED.items():
        assert [action for order, action in done if order == f"order/{name}"] == actions
