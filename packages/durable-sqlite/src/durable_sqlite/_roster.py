"""What workers announce about themselves."""

import json
from collections.abc import Sequence

from durable_core.backend.microseconds import micros, moment
from durable_core.backend.names import ROSTER_PERIOD
from durable_core.contract import WorkerProfile
from durable_sqlite import _sql
from durable_sqlite._transaction import LONGEST_RESUMED_LEAD, Tx


def announce(
    tx: Tx, worker: str, queue: str, concurrency: int, names: Sequence[str] | None, keep: int
) -> None:
    """Replaces the profile of a worker, and deletes those that are too old. [CAT-ANNOUNCE]"""
    tx.execute(_sql.FORGET_PROFILES, (tx.now - micros(ROSTER_PERIOD),))
    profile = worker, queue, concurrency, tx.now, tx.now + keep, json.dumps(names)
    tx.execute(_sql.ANNOUNCE, profile)


def announce_first(
    tx: Tx, worker: str, queue: str, concurrency: int, names: Sequence[str] | None, keep: int
) -> None:
    """Like `announce`, but also deletes the workers whose clock was over a day ahead.

    Such a worker would look alive until that date, even if it was killed. One that is still running
    announces itself again.
    """
    for statement in _sql.FORGET_FUTURE_PROFILES, _sql.FORGET_FUTURE_WORKERS:
        tx.execute(statement, (tx.now + LONGEST_RESUMED_LEAD,))
    announce(tx, worker, queue, concurrency, names, keep)


def profiles(tx: Tx) -> list[WorkerProfile]:
    """Returns the recent profiles. [CAT-ROSTER]"""
    rows = tx.execute(_sql.ROSTER, (tx.now - micros(ROSTER_PERIOD),)).fetchall()
    return [
        WorkerProfile(
            worker, queue, concurrency, _names(names), moment(at), until > max(at, tx.now)
        )
        for worker, queue, concurrency, names, at, until in rows
    ]


def _names(stored: str) -> tuple[str, ...] | None:
    names = json.loads(stored)
    return None if names is None else tuple(names)
