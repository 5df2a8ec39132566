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
from durable_core import Durable, Failed, Finished, Worker, cancel, result, start
from examples import saga
from examples.payments.bank import Bank
from examples.payments.fleet import KILLED, line_of, program
from examples.payments.ledger import Ledger, Statement
from examples.payments.orders import Order
from examples.payments.shop import CLOSING
from examples.payments.stock import Count

ORDER = Order("payment/1", "b", "ada", "banjo", 2, 500, "card")
PATIENCE = timedelta(seconds=30)


async def dies(durable: Durable, store: str, port: str, key: str) -> None:
    """Submit the order, approved beforehand, to a worker that is killed once the key is
    recorded.
    """
    async with program("examples.tests.dying_worker", store, port, key) as worker:
        await start(durable, "opening/b", {"banjo": 10})
        await result(durable, "opening/b", object, wait=PATIENCE)
        await durable.arrive(ORDER.id, "decision", "approved")
        await start(durable, ORDER.id, ORDER.stored())
        async with asyncio.timeout(PATIENCE.total_seconds()):
            assert await worker.wait() == KILLED


@pytest.mark.parametrize(
    "key",
    [
        "failed:charged",
        *(pytest.param(key, marks=pytest.mark.slow) for key in ("released", "told")),
    ],
)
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
        assert list(await durable.checkpointer.load(ORDER.id))[-1] == key
        await bank.top_up(ORDER.card, 499)
        async with program("examples.payments.worker", "--store", store, "--gateway", port):
            assert await result(durable, ORDER.id, str, wait=PATIENCE) == Finished("declined")
            await start(durable, "stocktake/b")
            counted = await result(durable, "stocktake/b", Count, wait=PATIENCE)
            await durable.deliver(ORDER.inbox, CLOSING)
            letters = await result(durable, ORDER.inbox, list[str], wait=PATIENCE)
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
        booked.remove(key)

    monkeypatch.setattr(saga, "book", book)
    monkeypatch.setattr(saga, "cancel", cancelled)
    durable = MemoryDurable(clock=clock)
    await start(durable, "trip/1")
    await Worker(durable).settle(saga.trip)
    assert len(booked) == 2
    await cancel(durable, "trip/1", "ill")
    clock.advance(timedelta(hours=1))
    await Worker(durable).settle(saga.trip)
    assert await result(durable, "trip/1") == Failed("ill", cancelled=True)
    assert booked == set()


async def test_a_trip_survives_every_crash_and_cancellation() -> None:
    assert (await crash_everywhere(saga.trip)).value == "no trip: there is no car"
