"""For each fault at a call, a worker process on a real store leaves the ledger of `simulate`.

As a script, this file is that process.
"""

import asyncio
import os
import signal
import sys
from datetime import timedelta
from pathlib import Path

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine

from durable_conformance.testing import simulate
from durable_flow import Retry, Saga, current_store, serve, workflow
from durable_flow import open as open_store

pytestmark = pytest.mark.slow

BRIEF = Retry(attempts=2, first=timedelta(seconds=0.05))


class Shop:
    """A step that inserts a row, calls a bank, and commits. The bank really has the fault."""

    def __init__(self, ledger, fault=""):
        self.ledger, self.fault = Path(ledger), fault
        self.bank = self.charge
        engine = create_async_engine(f"sqlite+aiosqlite:///{ledger}.db", poolclass=sa.NullPool)
        self.sessions = async_sessionmaker(engine)

    def write(self, entry: str) -> None:
        with self.ledger.open("a") as file:
            print(entry, file=file)

    def entries(self):
        return self.ledger.read_text().split()

    async def rows(self):
        async with self.sessions() as session:
            return await session.scalar(sa.text("SELECT count(*) FROM paid"))

    async def charge(self) -> None:
        is_first = self.entries().count("begin") == 1
        fault = self.fault if is_first else ""
        is_down = fault.startswith("outage") or ("outage" in self.fault and not is_first)
        if not is_down and fault != "crash before":
            self.write("charge")
        if "crash" in fault:
            os.kill(os.getpid(), signal.SIGKILL)
        if "cancel" in fault:
            await self.order().cancel(current_store(), 1)
            await asyncio.sleep(60 if fault == "cancel" else 4)  # until the pass has noticed
        if is_down or "lost reply" in fault:
            raise TimeoutError

    async def pay(self) -> None:
        self.write("begin")
        async with self.sessions.begin() as session:
            await session.execute(sa.text("CREATE TABLE IF NOT EXISTS paid (id int)"))
        async with self.sessions.begin() as session:
            await session.execute(sa.text("INSERT INTO paid VALUES (1)"))
            try:
                await self.bank()
            except Exception:
                self.write("handler")
                raise

    def order(self, *, cancellable=False):
        @workflow
        async def order(run) -> None:
            async with Saga(run) as saga:
                saga.undo("refund", self.write, "refund")
                await run.step("pay", self.pay, retry=BRIEF, cancellable=cancellable)
                await run.step("ship", self.write, "ship")

        return order


async def work(url, ledger, fault):
    order = Shop(ledger, fault).order(cancellable=fault == "cancel")
    async with serve(url, order, lease=timedelta(seconds=5 if "crash" in fault else 60)) as store:
        await order.start(store, 1)
        assert await order.result(store, 1, wait=timedelta(minutes=1))


async def run_worker(*arguments):
    process = await asyncio.create_subprocess_exec(sys.executable, __file__, *arguments)
    return await process.wait()


@pytest.mark.parametrize(
    ("fault", "expected"),
    [
        ("crash before", "begin begin charge ship"),
        ("crash", "begin charge begin charge ship"),
        ("lost reply", "begin charge handler begin charge ship"),
        ("outage", "begin handler begin handler refund"),
        ("cancel", "begin charge refund"),
        ("crash + cancel", "begin charge refund"),
        ("outage + cancel", "begin handler refund"),
        ("lost reply + outage", "begin charge handler begin handler refund"),
        ("lost reply + cancel", "begin charge handler refund"),
    ],
)
async def test_the_ledgers_are_the_same(fault, expected, tmp_path):
    real, simulated = Shop(tmp_path / "real"), Shop(tmp_path / "simulated")
    order = simulated.order(cancellable=fault == "cancel")
    url = f"sqlite:///{tmp_path}/store.db"
    if "crash" in fault:
        assert await run_worker(url, real.ledger, fault) == -signal.SIGKILL
    if fault == "crash + cancel":
        async with open_store(url) as opened:
            await order.cancel(opened, 1)
    assert await run_worker(url, real.ledger, fault) == 0

    async def scenario(sim):
        simulated.bank = sim.service(simulated.charge, raises=TimeoutError)
        await order.start(sim.store, 1)
        await sim.run(until=order.id(1))
        pytest.fail("one run is enough")

    call = "before Shop.charge 1" if fault == "crash before" else "Shop.charge 1"
    only = f"{fault.removesuffix(' before')} at order/1 pay > {call}"
    with pytest.raises(AssertionError, match="one run is enough"):
        await simulate(scenario, [order], only=only)
    assert real.entries() == simulated.entries() == expected.split()
    assert await real.rows() == await simulated.rows() == expected.count("ship")


if __name__ == "__main__":
    asyncio.run(work(*sys.argv[1:]))
