"""Showing and pausing queues, inside an open transaction."""

from __future__ import annotations

from durable_core.contract import QueueSeen
from durable_sqlite import _schema, _sql
from durable_sqlite._catalog import LATELY
from durable_sqlite._transaction import Tx, moment_or_none


def queues(tx: Tx) -> list[QueueSeen]:
    """Returns the queues that are paused, have a backlog, or have a worker. [QUE-LIST]"""
    rows = tx.execute(_sql.QUEUES, {"now": tx.now, "lately": tx.now - LATELY}).fetchall()
    return [
        QueueSeen(queue, bool(paused), due, moment_or_none(oldest), moment_or_none(asked))
        for queue, paused, due, oldest, asked in rows
    ]


def pause(tx: Tx, queue: str) -> None:
    """Stops delivering the workflows of a queue. [QUE-PAUSE]"""
    _schema.require(tx, "pausing a queue")
    tx.execute(_sql.PAUSE_QUEUE, (queue,))


def resume(tx: Tx, queue: str) -> None:
    """Resumes delivering the workflows of a queue. [QUE-RESUME]"""
    if _schema.is_current(tx):
        tx.execute(_sql.RESUME_QUEUE, (queue,))
        tx.changes.due.add(queue)
