"""Limits over all processes, inside an open transaction."""

from __future__ import annotations

from durable_core.errors import Fenced
from durable_sqlite import _claims, sql
from durable_sqlite._transaction import Tx


def enter(
    tx: Tx, workflow: str, token: int, name: str, step: str, most: int, keep: int | None
) -> int | None:
    """Takes a place, or says after how long one ends by itself.

    Clauses: [PLC-MOST] [PLC-REPEAT] [PLC-FULL] [PLC-FENCED]
    """
    if _lapses(tx, workflow, token) is None:
        raise Fenced(workflow, token, step)
    ends = _ends(tx, name)
    if tx.execute(sql.PLACE, (name, workflow, token, step)).fetchone() is not None:
        return None
    if len(ends) >= most:
        return min(ends) - tx.now
    tx.execute(sql.ENTER, (name, 0 if keep is None else tx.now + keep, workflow, token, step))
    return None


def leave(tx: Tx, workflow: str, token: int, name: str, step: str) -> None:
    """Gives a place back, unless it was taken for a time. [PLC-END]"""
    tx.execute(sql.LEAVE, (name, workflow, token, step))


def _ends(tx: Tx, name: str) -> list[int]:
    """Removes the places under a name that have ended, for good, and says when the others end.

    Clauses: [PLC-END]
    """
    tx.execute(sql.PLACES_OVER, (name, tx.now))
    count, first = tx.execute(sql.PLACES_KEPT, (name,)).fetchone()
    ends: list[int] = [first] * count
    for workflow, token in tx.execute(sql.PLACES_HELD, (name,)).fetchall():
        lapses = _lapses(tx, workflow, token)
        if lapses is None:
            tx.execute(sql.LEAVE_ALL, (name, workflow, token))
        else:
            ends.append(lapses)
    return ends


def _lapses(tx: Tx, workflow: str, token: int) -> int | None:
    """Says when the claim of a pass lapses, or `None` when it does not hold its workflow."""
    lapses = _claims.live_until(tx, workflow)
    return None if lapses is None or _claims.unless_fenced(tx, workflow, token) is None else lapses
