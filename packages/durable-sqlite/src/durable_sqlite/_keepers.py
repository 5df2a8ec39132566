"""The hints that give a cached workflow to its keeper.

`migrations/0004_keepers.sql` describes the tables. A file without them has no keepers.
"""

from __future__ import annotations

import os
from typing import NamedTuple
from weakref import WeakKeyDictionary

from durable_core.contract import Pass
from durable_sqlite import _schema, _sql
from durable_sqlite._transaction import Tx

_FULL = 0  # as a deadline


class Hint(NamedTuple):
    """Who asks for the next wakeup of a workflow, and for how many microseconds."""

    keeper: str
    period: int


class Keeper:
    """One store as a keeper, with the hints of the turns that have not ended."""

    def __init__(self) -> None:
        self.name: str = os.urandom(8).hex()
        self.hints: WeakKeyDictionary[Pass, Hint] = WeakKeyDictionary()
        self.has_asked: bool = False  # until then the file has no row for it

    def __repr__(self) -> str:
        return f"<Keeper {self.name}>"

    def prefer(self, holder: Pass, period: int) -> None:
        """Notes a hint for the end of a turn."""
        self.hints[holder] = Hint(self.name, period)
        self.has_asked = True


def add(tx: Tx, queue: str, token: int, hint: Hint) -> None:
    """Makes the holder of a token the keeper. Its turn ends, so it has room. [AFF-FIRST]"""
    if _schema.has_keepers(tx):
        tx.execute(_sql.ADD_CACHED, (token, hint.keeper, tx.now + hint.period))
        tx.execute(_sql.ADD_KEEPER, (hint.keeper, queue, tx.alive.name))


def call(tx: Tx, queue: str, keeper: str) -> bool:
    """Wakes a keeper and begins its grace. Returns `False` if its process has died. [AFF-GRACE]"""
    rows: list[tuple[str]] = tx.execute(_sql.CALL_KEEPER, (keeper, tx.now)).fetchall()
    if tx.alive.is_dead(rows[0][0]):
        tx.execute(_sql.SET_DEADLINE, (keeper, _FULL))
        return False
    tx.changes.left_to_keepers.add(queue)
    return True


def answer(tx: Tx, keeper: str, *, is_full: bool) -> None:
    """Notes that a keeper has polled. [AFF-ABSENT]"""
    if _schema.has_keepers(tx):
        tx.execute(_sql.SET_DEADLINE, (keeper, _FULL if is_full else None))


def stop(tx: Tx, queue: str, keeper: str) -> None:
    """Leaves the wakeups of a keeper to others. [AFF-ABSENT]"""
    if _schema.has_keepers(tx):
        tx.execute(_sql.REMOVE_KEEPER, (keeper,))
        tx.changes.due.add(queue)


def expire(tx: Tx) -> None:
    """Deletes the hints that have ended, and the keepers that have none left."""
    if _schema.has_keepers(tx):
        tx.execute(_sql.EXPIRE_CACHED, (tx.now,))
        tx.execute(_sql.EXPIRE_KEEPERS)
