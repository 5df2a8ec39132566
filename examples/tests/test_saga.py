"""The payments' saga, with a worker that is killed inside the compensation, and the short one,
which is cancelled.
"""

import asyncio
from contextlib import closing
from datetime import timedelta
from pathlib import Path

import pytest

import durable_core
from durable_conformance.testing import ManualClock, MemoryDurable, crash_everywhere
from durable_core import Durable, Failed, Finished
from durable_flow.runtime import Worker
from examples import saga
from examples.payments.bank import Bank
from examples.payments.fleet import KILLED, line_of, program
from examples.payments.ledger import Ledger, Statement
from examples.payments.orders import Order
from examples.payments.shop import CLOSING, Delivery, customer, opening, payment, stocktake
from examples.payments.stock import Count

ORDER = Order("1", "b", "ada", "banjo", 2, 500, "card")
PATIENCE = timedelta(seconds=30)


async def dies(durable: Durable, store: str, port: str, key: str) -> None:
    """Submit the order to a worker that is killed once the key is recorded."""
    await customer.start(durable, ORDER.inbox)
    await opening.start(durable, "b", Delivery("b", {"banjo": 10}))
    async with program("examples.tests.dying_worker", store, port, key) as worker:
        assert await opening.result(durable, "b", wait=PATIENCE) == Finished(None)
        await payment.start(durable, ORDER.id, ORDER)
        async with asyncio.timeout(PATIENCE.total_seconds()):
            assert await worker.wait() == KILLED


@pytest.mark.slow
@pytest.mark.parametrize("key", ["failed:charged", "released"])
async def test_a_worker_killed_inside_the_compensation_changes_no_mind(
    store: str, tmp_path: Path, key: str
) -> None:
    """K07, RUN-STEP-FAILURES: the card has money again, and still the stock goes back once, nothing
    is charged, nothing ships.
    """
    async with (
        program("examples.payments.gateway", str(tmp_path / "gateway.db"), "1") as gateway,
        durable_core.open(store) as durable,
    ):
        port = await line_of(gateway)
        bank = Bank(int(port))
        await bank.top_up(ORDER.card, 499)
        await dies(durable, store, port, key)
        assert list(await durable.checkpointer.load(payment.id(ORDER.id)))[-1] == key
        await payment.signal(durable, ORDER.id, "decision", "approved")
        await bank.top_up(ORDER.card, 499)
        async with program("examples.payments.worker", "--store", store, "--gateway", port):
            assert await payment.result(durable, ORDER.id, wait=PATIENCE) == Finished("declined")
            await stocktake.start(durable, "b", "b")
            counted = await stocktake.result(durable, "b", wait=PATIENCE)
            await customer.send(durable, ORDER.inbox, CLOSING)
            letters = await customer.result(durable, ORDER.inbox, wait=PATIENCE)
    shelves = {"banjo": {"free": 10, "reserved": 0, "shipped": 0}}
    assert counted == Finished(Count(shelves, {ORDER.id: ["free to reserved", "reserved to free"]}))
    assert letters == Finished([f"{ORDER.id} declined"])
    with closing(Ledger(tmp_path / "gateway.db")) as ledger:
        assert ledger.statement() == Statement([], {"card": 998}, repeats=0)


async def test_who_cancels_a_trip_keeps_no_booking(monkeypatch: pytest.MonkeyPatch) -> None:
    """Also not the hotel, which was booked though its answer was lost."""
    booked, clock = set[str](), ManualClock()

    async def book(what: str, key: str) -> str:
        booked.add(key)
        if what == "hotel":
            raise ConnectionError("the answer was lost")
        return f"a {what}"

    async def cancelled(what: str, key: str) -> None:
        booked.discard(key)

    monkeypatch.setattr(saga, "book", book)
    monkeypatch.setattr(saga, "cancel", cancelled)
    durable = MemoryDurable(clock=clock)
    await saga.trip.start(durable, 1)
    await Worker(durable).settle(saga.trip)
    assert len(booked) == 2
    await saga.trip.cancel(durable, 1, "ill")
    clock.advance(timedelta(hours=1))
    await Worker(durable).settle(saga.trip)
    assert await saga.trip.result(durable, 1) == Failed("ill", cancelled=True)
    assert booked == set()


@pytest.mark.slow
async def test_a_trip_survives_every_crash_and_cancellation() -> None:
    assert (
        await crash_everywhere(saga.trip)
    ).value == "undone: 'car' failed: SoldOut: there is no car"
