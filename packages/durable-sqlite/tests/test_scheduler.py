"""`SqliteScheduler`: statements, query plans, odd receipts and cancelled takers."""

import asyncio
from datetime import UTC, datetime, timedelta

import pytest

from durable_core.contract import Delivery
from durable_sqlite import SqliteDurable, SqliteScheduler

NOW = timedelta(0)
SOON = timedelta(seconds=30)
MOMENT = timedelta(milliseconds=20)


@pytest.fixture
def scheduler(durable: SqliteDurable) -> SqliteScheduler:
    return durable.scheduler


@pytest.fixture
def hasty(durable: SqliteDurable) -> SqliteScheduler:
    """On the same queue, with a lease that is over at once."""
    return SqliteScheduler(durable.scheduler.connection, lease=MOMENT)


async def taken(scheduler: SqliteScheduler, wait: timedelta = SOON) -> Delivery:
    delivery = await scheduler.next_delivery(wait)
    assert delivery is not None
    return delivery


async def nothing(scheduler: SqliteScheduler) -> None:
    assert await scheduler.next_delivery(NOW) is None


async def test_now_is_an_aware_clock_that_does_not_go_back(scheduler: SqliteScheduler) -> None:
    """[ANY-CLOCK] The store's clock is the machine's, in UTC."""
    times = [await scheduler.now() for _ in range(5)]
    assert times == sorted(times)
    assert times[0].tzinfo is UTC
    assert scheduler.lease == SOON


async def test_next_wait_asks_no_more_often_than_it_says(
    scheduler: SqliteScheduler, statements: list[str]
) -> None:
    """[SCH-NEXT-WAIT] An idle taker asks the file, not the database; the wait is over when it is
    over.
    """
    poll = (await scheduler.describe()).poll
    wait = poll * 10
    del statements[:]
    assert await scheduler.next_delivery(wait) is None
    assert 1 <= len(statements) <= wait / poll


async def test_next_deep_plans_by_index(scheduler: SqliteScheduler) -> None:
    """[SCH-NEXT-DEEP] What a take touches is found by the index: no statement of it scans or
    sorts.
    """
    from durable_sqlite import _sql

    for statement, arguments in (
        (_sql.NEXT_DUE, ("q",)),
        (_sql.NEXT_DELIVERY, ("q", 1, 1)),
        (_sql.TAKE, (1, 1, 1, 0, 1, "w", "q")),
        (_sql.CLAIM_ROW, ("w",)),
        (_sql.DELIVERY_ROW, ("w", "q", 1)),
        (_sql.DONE, ("w", "q")),
        (_sql.LOOK_AGAIN, ("w", 1)),
        (_sql.MOVE_AHEAD, ("q", 1)),
        (_sql.MOVED_AHEAD, ("q", 1)),
        (_sql.EXPIRED, (1, 1)),
        (_sql.LAST_MESSAGE, ("w",)),
        (_sql.SWEEP, (0, "", 1, 10)),
        (_sql.RECORD, ("w", "k", "1", 1, None, None, None, None)),
        (_sql.LOAD, ("w", 1)),
    ):
        rows = await scheduler.connection.read(
            lambda tx, text, bound: tx.execute("EXPLAIN QUERY PLAN " + text, bound).fetchall(),
            statement,
            arguments,
        )
        plan = "; ".join(row[3] for row in rows)
        assert "SCAN workflow" not in plan, (statement, plan)
        assert "TEMP B-TREE" not in plan or statement == _sql.SWEEP, (statement, plan)


async def test_wake_at_refuses_what_cannot_be(
    scheduler: SqliteScheduler, statements: list[str]
) -> None:
    """[ANY-VALID] A naive instant and impossible counts are refused before anything is
    done.
    """
    await scheduler.make_due("w")
    delivery = await taken(scheduler)
    del statements[:]
    for call in (
        scheduler.wake_at(delivery, datetime(2030, 1, 1)),
        scheduler.wake_at(delivery, delivery.due, attempt=0),
        scheduler.wake_at(delivery, delivery.due, lapses=-1),
    ):
        with pytest.raises(ValueError):
            await call
    assert statements == []


@pytest.mark.parametrize("receipt", ["no receipt of ours", "9" * 30])
async def test_a_receipt_that_is_no_integer_of_sqlite_changes_nothing(
    scheduler: SqliteScheduler, receipt: str
) -> None:
    """[SCH-RENEW-SILENT] [SCH-WAKE-STALE] [SCH-DONE-STALE] [SCH-BURY-STALE]"""
    await scheduler.make_due("w")
    foreign = Delivery("w", receipt, 1, 0, (await taken(scheduler)).due)
    assert await scheduler.renew(foreign) == foreign
    await scheduler.done(foreign)
    await scheduler.wake_at(foreign, foreign.due)
    await scheduler.give_up(foreign, "why")
    await nothing(scheduler)
    assert await scheduler.given_up("w") is None


async def test_a_receipt_is_not_reused_when_its_row_is_gone(
    scheduler: SqliteScheduler, hasty: SqliteScheduler
) -> None:
    """[SCH-CANCEL-ALL]"""
    await scheduler.make_due("w")
    old = await taken(hasty)
    new = await taken(scheduler)
    await scheduler.cancel("w")
    await scheduler.make_due("w")
    assert (await taken(scheduler)).receipt not in (old.receipt, new.receipt)


async def test_a_cancelled_taker_puts_back_what_it_took(scheduler: SqliteScheduler) -> None:
    """A take whose caller was cancelled meanwhile is given to the next, with the same counts,
    however the two meet.
    """
    for turn in range(60):
        taking = asyncio.create_task(scheduler.next_delivery(SOON))
        for _ in range(turn % 5):
            await asyncio.sleep(0)
        await scheduler.make_due("w")
        taking.cancel()
        try:
            delivery = await taking
        except asyncio.CancelledError:
            delivery = None
        delivery = delivery or await taken(scheduler)
        assert (delivery.attempt, delivery.lapses) == (1, 0)
        await scheduler.done(delivery)
        assert await scheduler.next_delivery(NOW) is None
