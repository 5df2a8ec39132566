"""Concurrency and rate limits across processes, inside an open transaction."""

from durable_core.backend.microseconds import micros
from durable_core.contract import KeptSlot, Pass, Slot
from durable_core.errors import Fenced
from durable_sqlite import _claims, _sql
from durable_sqlite._transaction import Tx

type Cursor = tuple[str, int, str, int, str]  # the key of a slot

BEFORE_ALL: Cursor = ("", 0, "", 0, "")
_PAGE = 1_000  # slots that one statement looks at


def enter(tx: Tx, holder: Pass, slot: Slot) -> int | None:
    """Takes a slot, or returns how long until one expires.

    Clauses: [PLC-MOST] [PLC-REPEAT] [PLC-FULL]
    """
    check_holder(tx, holder.workflow, holder.token, slot.step)
    remove_ended(tx, slot)
    if is_taken(tx, holder, slot):
        return None
    count, first_end = taken(tx, slot.name)
    if count >= slot.most:
        return first_end - tx.now
    take(tx, holder, slot)
    return None


def leave(tx: Tx, workflow: str, token: int, name: str, step: str) -> None:
    """Releases a slot, unless it was taken for a fixed time. [PLC-END]"""
    tx.execute(_sql.LEAVE, (name, workflow, token, step))


def kept(tx: Tx, name: str, workflow: str) -> list[KeptSlot]:
    """Returns the slots that were taken with `keep`, of one workflow or else of all. [PLC-KEPT]"""
    if workflow:
        rows = tx.execute(_sql.KEPT_BY, (name, tx.now, workflow))
    else:
        rows = tx.execute(_sql.KEPT, (name, tx.now))
    return [KeptSlot(*row) for row in rows.fetchall()]


def drop(tx: Tx, name: str, slot: KeptSlot) -> None:
    """Ends a slot that was taken with `keep`. [PLC-DROP]"""
    tx.execute(_sql.DROP_KEPT, (name, slot.workflow, slot.token, slot.step))


def check_holder(tx: Tx, workflow: str, token: int, step: str) -> None:
    """Refuses a pass that does not hold its workflow. [PLC-FENCED]"""
    if _lapses(tx, workflow, token) is None:
        raise Fenced(workflow, token, step)


def remove_ended(tx: Tx, slot: Slot, reserved: int = 0) -> None:
    """Removes a limit's expired slots. It may stop once `reserved` plus a page are free.

    Clauses: [PLC-END]
    """
    name = slot.name
    for workflow, token in tx.execute(_sql.PLACES_HELD, (name,)).fetchall():
        if _lapses(tx, workflow, token) is None:
            tx.execute(_sql.LEAVE_ALL, (name, workflow, token))
    while tx.execute(_sql.PLACES_OVER, (name, tx.now, _PAGE)).rowcount == _PAGE:
        count, _ = taken(tx, name)
        if slot.most - count >= reserved + _PAGE:
            break


def sweep(tx: Tx, after: Cursor) -> Cursor | None:
    """Removes the expired slots of a page, also under names that nobody uses any more.

    Returns a cursor, or `None` at the end. [CAT-SWEEP]
    """
    page: list[Cursor] = tx.execute(_sql.NEXT_PLACES, (*after, _PAGE)).fetchall()
    if page:
        tx.execute(_sql.SWEEP_PLACES, (*page[0], *page[-1], tx.now))
    return page[-1] if len(page) == _PAGE else None


def is_taken(tx: Tx, holder: Pass, slot: Slot) -> bool:
    """Returns whether the step of a pass has its slot."""
    values = (slot.name, holder.workflow, holder.token, slot.step, tx.now)
    return bool(tx.execute(_sql.PLACE, values).fetchall())


def taken(tx: Tx, name: str) -> tuple[int, int]:
    """Returns how many slots of a limit are taken, and when the first of them expires.

    Call `remove_ended` first.
    """
    ((count, first_end),) = tx.execute(_sql.PLACES_TAKEN, {"name": name, "now": tx.now}).fetchall()
    return count, first_end or 0


def take(tx: Tx, holder: Pass, slot: Slot) -> None:
    """Takes a slot that is known to be free."""
    until = 0
    if slot.keep is not None:
        until = tx.now + micros(slot.keep)
        # The step's expired slot may still be stored, and `durable copy` takes only one for a step.
        tx.execute(_sql.DROP_KEPT, (slot.name, holder.workflow, holder.token, slot.step))
    tx.execute(_sql.ENTER, (slot.name, until, holder.workflow, holder.token, slot.step))


def _lapses(tx: Tx, workflow: str, token: int) -> int | None:
    """Returns when the claim of a pass expires, or `None` when it does not hold its workflow."""
    lapses = _claims.live_until(tx, workflow)
    return None if lapses is None or _claims.unless_fenced(tx, workflow, token) is None else lapses
