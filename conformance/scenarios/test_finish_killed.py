"""A checkout on each store, whose worker is killed around its finish, and which is cancelled."""

import asyncio
import os
import signal
import sys
from datetime import timedelta
from pathlib import Path

import pytest

from conformance.scenarios.place import Place
from conformance.scenarios.rotation import on_stores_in_turn
from durable_core import Finished, GiveUp, Retry
from durable_flow import BlockingRun, Saga, workflow
from durable_flow.runtime import Run, Worker, cancel, result, start
from durable_flow.runtime import signal as send_signal

pytestmark = pytest.mark.slow

SECOND = timedelta(seconds=1)
PATIENCE = 240 * SECOND
SHIPPED = ["charge", "ship", "invoice"]
REFUNDED = ["charge", "refund"]
RIDDEN = ["charge", "invoice"]
RIDE = "ride/1"


class Checkout:
    """Each effect leaves a line in a file. The process dies at the place `killed`."""

    def __init__(self, folder: Path, killed: str = "") -> None:
        self._ledger = folder / "ledger"
        self._killed = killed

    def books(self) -> list[str]:
        return list(dict.fromkeys(self._ledger.read_text().split()))

    def _pass(self, place: str) -> None:
        if place == self._killed:
            os.kill(os.getpid(), signal.SIGKILL)

    async def _do(self, action: str, is_refused: bool = False) -> None:
        self._pass(f"before {action}")
        if is_refused:
            raise GiveUp("no such address")
        with self._ledger.open("a") as ledger:
            ledger.write(f"{action}\n")
        self._pass(f"after {action}")

    async def order(self, run: Run) -> None:
        is_refused = await run.input(bool)
        async with Saga(run) as saga:
            saga.undo("refund", self._do, "refund")
            await run.step("charge", self._do, "charge", retry=Retry.forever())
            self._pass("above finish")
            await saga.finish("ship", self._do, "ship", is_refused)
            self._pass("below finish")
            await run.sleep("pickup", SECOND / 50)
            await run.step("invoice", self._do, "invoice", retry=Retry.forever())

    def ride(self, run: BlockingRun) -> None:
        with Saga(run) as saga:
            saga.undo("refund", self._do, "refund")
            run.step("charge", self._do, "charge", retry=Retry.forever())
            self._pass("above finish_on")
            saga.finish_on("unlocked", bool)
            self._pass("below finish_on")
            run.awaiting("parked", bool)
            run.step("invoice", self._do, "invoice", retry=Retry.forever())

    @property
    def workflows(self) -> dict[str, object]:
        return {"order": self.order, "ride": workflow(self.ride)}


async def work(place: Place, killed: str) -> None:
    async with place.open() as store, asyncio.timeout(PATIENCE.total_seconds()):
        await Worker(store).run(Checkout(place.at.folder, killed).workflows)


async def run_until_killed(place: Place, killed: str) -> None:
    command = sys.executable, "-m", __name__, place.words, killed
    worker = await asyncio.create_subprocess_exec(*command)
    assert await worker.wait() == -signal.SIGKILL


@pytest.mark.parametrize(
    ("shared_place", "killed", "is_refused", "books"),
    on_stores_in_turn(
        ("after ship", False, SHIPPED),
        ("above finish", False, REFUNDED),
        ("before ship", False, SHIPPED),
        ("below finish", False, SHIPPED),
        ("before refund", True, REFUNDED),
    ),
    indirect=["shared_place"],
)
async def test_a_cancel_after_a_kill_keeps_the_books_right(shared_place, killed, is_refused, books):
    """RUN-SAGA-BEGIN, RUN-SAGA-FINISH, RUN-SAGA-PAST"""
    place = shared_place.leased(SECOND)
    checkout = Checkout(place.at.folder)
    async with place.open() as store:
        await start(store, "order/1", is_refused)
        await run_until_killed(place, killed)
        await cancel(store, "order/1")
        async with Worker(store).running(checkout.order):
            assert await result(store, "order/1", wait=PATIENCE) is not None
    assert checkout.books() == books


@pytest.mark.parametrize(
    ("shared_place", "killed", "before", "after", "books"),
    on_stores_in_turn(
        ("above finish_on", [], ["unlocked", "cancel", "parked"], RIDDEN),
        ("above finish_on", [], ["cancel", "unlocked", "parked"], REFUNDED),
        ("below finish_on", ["unlocked"], ["cancel", "parked"], RIDDEN),
    ),
    indirect=["shared_place"],
)
async def test_after_a_kill_a_signal_counts_if_it_has_come_first(
    shared_place, killed, before, after, books
):
    """RUN-SAGA-SIGNAL, RUN-SAGA-WAITS"""
    place = shared_place.leased(SECOND)
    checkout = Checkout(place.at.folder)
    async with place.open() as store:

        async def happen(events: list[str]) -> None:
            for event in events:
                is_cancel = event == "cancel"
                await (cancel(store, RIDE) if is_cancel else send_signal(store, RIDE, event, True))

        await start(store, RIDE)
        await happen(before)
        await run_until_killed(place, killed)
        await happen(after)
        async with Worker(store).running(checkout.workflows):
            ended = await result(store, RIDE, wait=PATIENCE)
    assert checkout.books() == books
    assert ended == Finished(None) if books == RIDDEN else ended.saga == "undone"


if __name__ == "__main__":
    asyncio.run(work(Place.told(sys.argv[1]), sys.argv[2]))
