"""For each kind of fault, a worker process on a real store leaves the ledger of `simulate`.

As a script, this file is that process.
"""

import asyncio
import os
import sys
from datetime import timedelta
from pathlib import Path

import pytest

from durable_conformance.testing import simulate
from durable_flow import Retry, Saga, current_store, serve, workflow

pytestmark = pytest.mark.slow

BRIEF = Retry(attempts=3, first=timedelta(seconds=0.05))
KILLED = 9


def shop(ledger: Path, fault: str = ""):
    """Returns the workflow. Its bank really has the fault, at the first charge."""

    async def write(entry: str) -> None:
        with ledger.open("a") as file:
            print(entry, file=file)

    async def charge() -> None:
        is_first = "charge" not in await asyncio.to_thread(ledger.read_text)
        if is_first and fault.endswith("cancel"):
            await order.cancel(current_store(), 1)
            await asyncio.sleep(4)
        if fault.startswith("outage") or ("outage" in fault and not is_first):
            raise ConnectionRefusedError
        await write("charge")
        if is_first and fault == "crash":
            os._exit(KILLED)
        if is_first and "lost reply" in fault:
            raise ConnectionResetError

    @workflow
    async def order(run) -> None:
        async with Saga(run) as saga:
            saga.undo("release", write, "release")
            await run.step("reserve", write, "reserve")
            await run.step("charge", charge, retry=BRIEF)
            saga.undo("refund", write, "refund")  # too late, so that the faults differ
            await run.step("pack", write, "pack")
            await run.awaiting("approved", bool)
            await run.step("ship", write, "ship")

    return order


async def work(url, ledger, fault, place):
    order = shop(Path(ledger), fault if place == "charge" else "")
    lease = timedelta(seconds=5 if fault == "crash" else 60)
    async with serve(url, order, lease=lease) as store:
        await order.start(store, 1)
        while await order.result(store, 1, wait=timedelta(seconds=0.1)) is None:
            if [wait.key for wait in (await order.status(store, 1)).waiting] == ["approved"]:
                is_cancelled = place == "approved"
                await (
                    order.cancel(store, 1)
                    if is_cancelled
                    else order.signal(store, 1, "approved", True)
                )
                await order.result(store, 1, wait=timedelta(minutes=1))


@pytest.mark.parametrize(
    ("fault", "place", "expected"),
    [
        ("crash", "charge", "reserve charge charge pack ship"),
        ("lost reply", "charge", "reserve charge charge pack ship"),
        ("outage", "charge", "reserve release"),
        ("cancel", "charge", "reserve charge refund release"),
        ("cancel", "approved", "reserve charge pack refund release"),
        ("outage + cancel", "charge", "reserve release"),
        ("lost reply + outage", "charge", "reserve charge release"),
        ("lost reply + cancel", "charge", "reserve charge release"),
    ],
)
async def test_the_ledgers_are_the_same(fault, place, expected, tmp_path):
    real, simulated = tmp_path / "real", tmp_path / "simulated"
    url = tmp_path / "a.db"
    for status in [KILLED, 0] if fault == "crash" else [0]:
        process = await asyncio.create_subprocess_exec(
            sys.executable, __file__, url, real, fault, place
        )
        assert await process.wait() == status

    order = shop(simulated)

    async def scenario(sim):
        await order.start(sim.store, 1)
        await sim.run(until=timedelta(hours=1))
        if await order.result(sim.store, 1) is None:
            await order.signal(sim.store, 1, "approved", True)
            await sim.run(until=order.id(1))
        pytest.fail("one run is enough")

    with pytest.raises(AssertionError, match="one run is enough"):
        await simulate(scenario, [order], only=f"{fault} at order/1 {place}")
    assert real.read_text().split() == simulated.read_text().split() == expected.split()


if __name__ == "__main__":
    asyncio.run(work(*sys.argv[1:]))
