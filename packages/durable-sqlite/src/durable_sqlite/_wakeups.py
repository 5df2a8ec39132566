"""The wakeups of a queue, inside an open transaction."""

from __future__ import annotations

from typing import NamedTuple

from durable_core.contract import Delivery
from durable_sqlite import sql
from durable_sqlite._transaction import Tx, moment


class Due(NamedTuple):
    """A wakeup that is due. If it has a receipt, an earlier delivery was not acknowledged."""

    workflow: str
    due: int
    attempt: int
    lapses: int
    receipt: int | None


def make_due(tx: Tx, workflow: str, queue: str, revive: bool = False, ahead: int = 0) -> None:
    """Lets the workflow run, as if it had been due `ahead` earlier.

    Clauses: [SCH-READY-COALESCE] [DUR-ARRIVE-AHEAD]
    """
    if revive:
        tx.execute(sql.REVIVE, (workflow, queue))
        tx.ended = True
    due = tx.now - ahead
    tx.execute(sql.MAKE_DUE, (workflow, queue, due, due))
    tx.due = True


def next_due(tx: Tx, queue: str) -> int | None:
    """Says when a taker of the queue should look again. [SCH-NEXT-DEEP]"""
    earliest: int | None = tx.execute(sql.NEXT_DUE, (queue,)).fetchall()[0][0]
    return earliest


def due(tx: Tx, queue: str) -> Due | None:
    """Returns the wakeup that has been due longest. [SCH-NEXT-OLDEST] [SCH-NEXT-DEEP]"""
    rows = tx.execute(sql.NEXT_DELIVERY, (queue, tx.now, 1)).fetchall()
    return Due._make(rows[0]) if rows else None


def take(tx: Tx, queue: str, row: Due, receipt: int, lease: int) -> Delivery:
    """Gives it out under a receipt. [SCH-NEXT-ONE] [SCH-NEXT-LAPSED]"""
    lapsed = 0 if row.receipt is None else 1
    attempt, lapses = row.attempt + lapsed, row.lapses + lapsed
    until = tx.now + lease
    tx.execute(sql.TAKE, (until, until, attempt, lapses, receipt, row.workflow, queue))
    return Delivery(row.workflow, str(receipt), attempt, lapses, moment(row.due))


def renew(tx: Tx, workflow: str, queue: str, receipt: int, lease: int) -> None:
    """Keeps a delivery for another lease. [SCH-RENEW-SILENT]"""
    until = tx.now + lease
    tx.execute(sql.RENEW_DELIVERY, (until, until, workflow, queue, receipt))


def wake_at(
    tx: Tx, workflow: str, queue: str, receipt: int, when: int, attempt: int, lapses: int
) -> None:
    """Answers, and sets the next wakeup.

    Clauses: [SCH-WAKE-ANSWERS] [SCH-WAKE-NEWER] [SCH-WAKE-STALE] [SCH-WAKE-CANCELLED]
    """
    newer = _newer(tx, workflow, queue, receipt)
    if newer is not None:
        when = min(when, tx.now) if newer else when
        tx.execute(sql.WAKE_AT, (when, when, attempt, lapses, workflow, queue))
        tx.due = True


def done(tx: Tx, workflow: str, queue: str, receipt: int) -> None:
    """Answers. [SCH-DONE-ANSWERS] [SCH-DONE-NEWER] [SCH-DONE-STALE] [SCH-DONE-CANCELLED]"""
    newer = _newer(tx, workflow, queue, receipt)
    if newer:
        tx.execute(sql.WAKE_AT, (tx.now, tx.now, 1, 0, workflow, queue))
        tx.due = True
    elif newer is not None:
        tx.execute(sql.DONE, (workflow, queue))


def finish(tx: Tx, workflow: str, queue: str, receipt: int) -> None:
    """Answers for a workflow that has ended, whatever has arrived since. [DUR-FINISH]"""
    tx.execute(sql.ANSWERED, (workflow, queue, receipt))


def give_up(tx: Tx, workflow: str, queue: str, receipt: int, reason: str) -> None:
    """Answers, and gives the workflow up. [SCH-BURY-KEEPS] [SCH-BURY-CANCELLED] [SCH-BURY-STALE]"""
    tx.execute(sql.GIVE_UP, (reason, workflow, queue, receipt))
    tx.ended = True


def given_up(tx: Tx, workflow: str, queue: str) -> str | None:
    """Returns the reason why the workflow has failed."""
    rows: list[tuple[str | None]] = tx.execute(sql.GIVEN_UP, (workflow, queue)).fetchall()
    return rows[0][0] if rows else None


def cancel(tx: Tx, workflow: str, queue: str) -> None:
    """Forgets the wakeup, whatever it is doing. [SCH-CANCEL-ALL]"""
    tx.execute(sql.DONE, (workflow, queue))
    tx.ended = True


def put_off(tx: Tx, workflow: str, queue: str, lapses: int) -> None:
    """Postpones a wakeup until the claim of another pass is released or expires.

    Clauses: [DUR-BEGIN]
    """
    tx.execute(sql.PUT_OFF, (lapses, workflow, queue))
    tx.execute(sql.WANTED, (workflow,))


def look_again(tx: Tx, workflow: str) -> None:
    """Lets takers look again now at the wakeups that were put off because of a claim.

    Clauses: [DUR-BEGIN]
    """
    tx.execute(sql.LOOK_AGAIN, (workflow,))
    tx.due = True


def _newer(tx: Tx, workflow: str, queue: str, receipt: int) -> bool | None:
    """Says whether it was made due since it was taken; `None` if the receipt is stale."""
    row: tuple[int] | None = tx.execute(sql.DELIVERY_ROW, (workflow, queue, receipt)).fetchone()
    return None if row is None else bool(row[0])
