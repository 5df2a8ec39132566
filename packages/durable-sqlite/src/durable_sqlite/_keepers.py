"""Steers the next wakeup of a cached workflow to the worker that has it cached, its *keeper*.

Other workers leave the wakeup to the keeper for a short *grace* period, if the keeper has *room*:
free slots. `migrations/0004_keepers.sql` describes the tables. A file without them has no keepers.
"""

import os
import zlib
from typing import NamedTuple
from weakref import WeakKeyDictionary

from durable_core.contract import Pass
from durable_sqlite import _sql
from durable_sqlite._transaction import Tx


class Hint(NamedTuple):
    """Who asks for the next wakeup of a workflow, and for how many microseconds."""

    keeper: str
    period: int


class Keeper:
    """A worker that caches workflows, with what `prefer` has asked for each running turn."""

    def __init__(self) -> None:
        self.name: str = os.urandom(8).hex()
        self.hints: WeakKeyDictionary[Pass, Hint] = WeakKeyDictionary()
        # whether `prefer` was called; until then the file has no row for it
        self.has_asked: bool = False

    def __repr__(self) -> str:
        return f"<Keeper {self.name}>"

    def prefer(self, holder: Pass, period: int) -> None:
        """Notes that this worker wants the workflow's next wakeup, for when the turn ends."""
        self.hints[holder] = Hint(self.name, period)
        self.has_asked = True


def add(tx: Tx, queue: str, holder: Pass, hint: Hint) -> None:
    """Stores that a worker has a workflow cached. Its turn ends, so a slot is free. [AFF-FIRST]"""
    digest = zlib.crc32(holder.workflow.encode())
    tx.execute(_sql.ADD_CACHED, (holder.token, digest, hint.keeper, tx.now + hint.period))
    tx.execute(_sql.ADD_KEEPER, (hint.keeper, queue, tx.alive.name))


class LeftWakeups:
    """The wakeups that one `begin` leaves to the workers that have their workflows cached."""

    def __init__(self) -> None:
        self.workflows: set[str] = set()
        self._room: dict[str, int] = {}

    def __repr__(self) -> str:
        return f"<LeftWakeups {self.workflows}>"

    def leave(self, tx: Tx, queue: str, workflow: str, keeper: str) -> bool:
        """Leaves a wakeup to its keeper, or returns `False` if that is full. [AFF-ROOM]"""
        if keeper not in self._room:
            self._room[keeper] = _call(tx, queue, keeper)
        if not self._room[keeper]:
            return False
        self._room[keeper] -= 1
        self.workflows.add(workflow)
        return True


def _call(tx: Tx, queue: str, keeper: str) -> int:
    """Wakes a keeper, starts its grace period, and returns its free slots. [AFF-GRACE]"""
    rows: list[tuple[str, int]] = tx.execute(_sql.CALL_KEEPER, (keeper, tx.now)).fetchall()
    ((process, room),) = rows
    if tx.alive.is_dead(process):
        tx.execute(_sql.REMOVE_KEEPER, (keeper,))
        return 0
    tx.changes.left_to_keepers.add(queue)
    return room


def answer(tx: Tx, keeper: str, room: int) -> None:
    """Notes that a keeper has polled, and how many free slots it has. [AFF-ABSENT]"""
    tx.execute(_sql.SET_ROOM, (keeper, room))


def stop(tx: Tx, queue: str, keeper: str) -> None:
    """Leaves the wakeups of a keeper to others. [AFF-ABSENT]"""
    tx.execute(_sql.REMOVE_KEEPER, (keeper,))
    tx.changes.due.add(queue)


def expire(tx: Tx) -> None:
    """Deletes the hints that have ended, and the keepers that have none left."""
    tx.execute(_sql.EXPIRE_CACHED, (tx.now,))
    tx.execute(_sql.EXPIRE_KEEPERS)
