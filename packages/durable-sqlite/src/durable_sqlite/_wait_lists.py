"""The wait lists of limits, inside an open transaction. Times are microseconds."""

from collections.abc import Sequence
from datetime import timedelta
from typing import NamedTuple

from durable_core.backend.microseconds import micros, moment
from durable_core.contract import LimitSeen, Pass, Slot, Standing
from durable_core.keys import FORGOTTEN_AFTER, MOST_SHOWN, MOST_WOKEN, WAKE_SLACK
from durable_sqlite import _slots, _sql, _wakeups
from durable_sqlite._transaction import Tx


class Vacancy(NamedTuple):
    """How many slots are free, and when the first waiter who gets none of them should retry."""

    free: int
    soon: int


def acquire(
    tx: Tx, holder: Pass, queue: str, slots: Sequence[Slot], patience: int
) -> Standing | None:
    """Takes the slots, or joins the wait list. [LIM-SLOTS] [LIM-ORDER] [LIM-KEPT] [LIM-NEXT]"""
    _slots.check_holder(tx, holder.workflow, holder.token, slots[0].step)
    name = slots[0].name
    has_line = bool(tx.execute(_sql.WAITERS, (name, -1, 1)).fetchall())
    ahead = _most_ahead(tx, name, holder.workflow) if has_line else 0
    for slot in slots:
        _slots.remove_ended(tx, slot, reserved=ahead)
    lacking = [slot for slot in slots if not _slots.is_taken(tx, holder, slot)]
    if not lacking:
        return None
    vacancy = _vacancy(tx, lacking, patience)
    if has_line and ahead >= vacancy.free:
        ahead = _count_ahead(tx, name, holder.workflow, vacancy.free, patience)
    standing = None
    if ahead < vacancy.free:
        for slot in lacking:
            _slots.take(tx, holder, slot)
        if has_line:
            tx.execute(_sql.DROP_WAITER, (name, holder.workflow))
    else:
        asks = vacancy.soon if ahead == vacancy.free else None
        standing = _join(tx, name, holder.workflow, queue, asks)
        _wakeups.keep_position(tx, holder.workflow, queue)
    if has_line:
        _advance(tx, slots, patience)
    return standing


def vacate(tx: Tx, holder: Pass, slots: Sequence[Slot], patience: int) -> None:
    """Releases the slots, and wakes the next waiters. [LIM-WAKE]"""
    for slot in slots:
        _slots.leave(tx, holder.workflow, holder.token, slot.name, slot.step)
    if tx.execute(_sql.WAITERS, (slots[0].name, -1, 1)).fetchall():
        for slot in slots:
            _slots.remove_ended(tx, slot)
        _advance(tx, slots, patience)


def withdraw(tx: Tx, workflow: str, name: str) -> None:
    """Removes a workflow from a list, and passes its wakeup on to the next. [LIM-WITHDRAW]"""
    rows = tx.execute(_sql.WAITER, (name, workflow)).fetchall()
    if not rows:
        return
    ((ticket, asks),) = rows
    tx.execute(_sql.DROP_WAITER, (name, workflow))
    if asks is None:
        return
    due = max(asks, tx.now)
    while rows := tx.execute(_sql.WAITERS, (name, ticket, 1)).fetchall():
        waiter = Waiter._make(rows[0])
        ticket = waiter.ticket
        if waiter.asks is not None and waiter.asks <= due:
            continue
        if _wakeups.bring_forward(tx, waiter.workflow, waiter.queue, due):
            tx.execute(_sql.WAITER_ASKS, (due, name, ticket))
            return
        tx.execute(_sql.DROP_WAITER, (name, waiter.workflow))


def withdraw_everywhere(tx: Tx, workflow: str) -> None:
    """Removes a workflow from all lists. [LIM-DELETED]"""
    for (name,) in tx.execute(_sql.WAIT_LISTS_OF, (workflow,)).fetchall():
        withdraw(tx, workflow, name)


def limits(tx: Tx, limit: int) -> list[LimitSeen]:
    """Returns who holds slots and who waits, by name. [LIM-LIST]"""
    seen = list[LimitSeen]()
    names = tx.execute(_sql.LIMITS, {"now": tx.now, "limit": limit}).fetchall()
    for name, taken, waiting in names:
        values = {"name": name, "now": tx.now, "limit": MOST_SHOWN}
        holders = tuple(tx.execute(_sql.SLOT_HOLDERS, values).fetchall())
        rows = tx.execute(_sql.WAITERS, (name, -1, MOST_SHOWN)).fetchall()
        waiters = tuple((row.workflow, moment(row.since)) for row in map(Waiter._make, rows))
        seen.append(LimitSeen(name, taken, waiting, holders, waiters))
    return seen


class Waiter(NamedTuple):
    """A workflow in a wait list. `asks` is when it will retry; `None` until it is woken."""

    ticket: int
    workflow: str
    queue: str
    since: int
    asks: int | None


def _vacancy(tx: Tx, slots: Sequence[Slot], patience: int) -> Vacancy:
    frees = list[int]()
    ends_of_full = list[int]()
    for slot in slots:
        taken, first_end = _slots.taken(tx, slot.name)
        frees.append(max(slot.most - taken, 0))
        if taken >= slot.most:
            ends_of_full.append(first_end)
    return Vacancy(min(frees), max(ends_of_full, default=tx.now + patience))


def _most_ahead(tx: Tx, name: str, workflow: str) -> int:
    """Returns an upper bound for the waiters before a workflow, without reading them."""
    most: int = tx.execute(_sql.MOST_WAITERS_AHEAD, (name, workflow)).fetchall()[0][0]
    return most


def _count_ahead(tx: Tx, name: str, workflow: str, free: int, patience: int) -> int:
    """Returns how many waiters come before a workflow, exactly enough to compare with `free`."""
    values = (name, workflow, tx.now - patience, free + 1)
    ahead: int = tx.execute(_sql.WAITERS_AHEAD, values).fetchall()[0][0]
    return ahead


def _join(tx: Tx, name: str, workflow: str, queue: str, asks: int | None) -> Standing:
    values = (name, workflow, queue, tx.now, asks)
    ((ticket, since),) = tx.execute(_sql.JOIN_WAITERS, values).fetchall()
    first = Waiter._make(tx.execute(_sql.WAITERS, (name, -1, 1)).fetchall()[0])
    ask_in = None if asks is None else timedelta(microseconds=asks - tx.now)
    return Standing(ticket - first.ticket, timedelta(microseconds=tx.now - since), ask_in)


def _advance(tx: Tx, slots: Sequence[Slot], patience: int) -> None:
    """Wakes as many waiters as there are free slots, and sets a timer for the one after them.

    Clauses: [LIM-WAKE] [LIM-NEXT] [LIM-OVERDUE] [LIM-GONE]
    """
    name = slots[0].name
    vacancy = _vacancy(tx, slots, patience)
    left = min(vacancy.free, MOST_WOKEN)
    ticket = -1
    while rows := tx.execute(_sql.WAITERS, (name, ticket, left + 1)).fetchall():
        for waiter in map(Waiter._make, rows):
            ticket = waiter.ticket
            if waiter.asks is not None and waiter.asks < tx.now - patience:
                if waiter.asks < tx.now - patience * FORGOTTEN_AFTER:
                    tx.execute(_sql.DROP_WAITER, (name, waiter.workflow))
                continue
            asks = tx.now if left else vacancy.soon
            latest = asks if left else asks + micros(WAKE_SLACK)
            if waiter.asks is None or waiter.asks > latest:
                ahead = patience if left else 0
                if not _wakeups.bring_forward(tx, waiter.workflow, waiter.queue, asks, ahead):
                    tx.execute(_sql.DROP_WAITER, (name, waiter.workflow))
                    continue
                tx.execute(_sql.WAITER_ASKS, (asks, name, ticket))
            if not left:
                return
            left -= 1
