"""What operators use: listings, pausing a queue, and the purge, which works in batches."""

import json
from collections.abc import Generator
from contextlib import contextmanager
from datetime import datetime
from itertools import islice
from typing import get_args

from durable_core.backend.microseconds import moment
from durable_core.contract import Failure, Listed, Minute, QueueSeen, State, Wait, WorkerSeen
from durable_sqlite import _claims, _keepers, _records, _sql
from durable_sqlite._transaction import Tx, moment_or_none

_PART = 200  # workflows that are discarded in one commit
_SPARE = 100  # extra due wakeups to read, since some workflows may be running or finished
_MINUTE = 60_000_000
LATELY = 5 * _MINUTE
STATES: tuple[State, ...] = get_args(State)

Place = tuple[int, str]
START: Place | None = (-(2**63), "")
LATEST: Place = (2**63 - 1, "")


def find(tx: Tx, workflow: str, own: str | None = None) -> Listed | None:
    """Returns a workflow as operators see it, or `None` when there is none.

    `own` is the caller's queue. [CAT-LIST]
    """
    rows = tx.execute(_sql.FIND, {"now": tx.now, "workflow": workflow}).fetchall()
    if not rows:
        return None
    (
        state,
        records,
        first,
        last,
        due,
        held_until,
        attempt,
        reason,
        failed,
        waiting,
        worker,
        moved,
        queue,
        lapses,
    ) = rows[0]
    return Listed(
        workflow=workflow,
        state=state,
        records=records,
        first=moment_or_none(first),
        last=moment_or_none(last),
        due=moment_or_none(due),
        held_until=moment_or_none(held_until),
        attempt=attempt,
        reason=reason,
        failed_at=moment_or_none(failed),
        waiting=_waits(waiting),
        worker=worker or "",
        moved=moment_or_none(moved),
        other_queue="" if own is None or queue in (None, own) else queue,
        lapses=lapses,
    )


def _waits(stored: str | None) -> tuple[Wait, ...]:
    waits = json.loads(stored) if stored else ()
    return tuple(
        Wait(kind, key, None if due is None else datetime.fromisoformat(due), type_)
        for kind, key, due, type_ in waits
    )


@contextmanager
def one_moment(tx: Tx) -> Generator[None]:
    """Makes all statements in the block read the same snapshot."""
    tx.execute(_sql.SNAPSHOT)
    try:
        yield
    finally:
        tx.execute(_sql.COMMIT)


def recent(tx: Tx, own: str, before: Place, limit: int) -> list[Listed]:
    """Returns the workflows whose last pass began or ended latest. [CAT-RECENT]"""
    found: list[Listed] = []
    with one_moment(tx):
        while len(found) < limit:
            values = {"moved": before[0], "workflow": before[1], "limit": limit}
            rows: list[Place] = tx.execute(_sql.RECENT, values).fetchall()
            listed = (find(tx, workflow, own) for _, workflow in rows)
            # A workflow may have a claim and nothing else, and is then not listed.
            found += [one for one in listed if one is not None]
            if len(rows) < limit:
                break
            before = rows[-1]
    return found[:limit]


def due(tx: Tx, own: str, before: int, limit: int) -> list[Listed]:
    """Returns the workflows that have been due for longest. [CAT-DUE]"""
    wakeups = limit + _SPARE
    with one_moment(tx):
        while True:
            values = {"before": min(before, tx.now), "limit": wakeups}
            ids: list[str] = [workflow for (workflow,) in tx.execute(_sql.DUE, values).fetchall()]
            listed = filter(None, (find(tx, workflow, own) for workflow in dict.fromkeys(ids)))
            found = list(islice((one for one in listed if one.state == "due"), limit))
            if len(found) == limit or len(ids) < wakeups:
                return found
            wakeups *= 4


def counts(tx: Tx) -> dict[State, int]:
    """Returns how many workflows are in each state. [CAT-COUNTS]"""
    now = {"now": tx.now}
    with one_moment(tx):
        wakeups, failed, due, running = tx.execute(_sql.WAKEUPS, now).fetchone()
        retrying: int = tx.execute(_sql.RETRYING, now).fetchone()[0]
        irregular: dict[str, int] = dict(tx.execute(_sql.IRREGULAR).fetchall())
        woken = wakeups - sum(irregular.values())
        found: dict[State, int] = {
            "due": due,
            "running": running,
            "retrying": retrying,
            "sleeping": wakeups - failed - due - running - retrying,
            "waiting": tx.execute(_sql.OPEN).fetchone()[0] - woken,
            "failed": failed,
            "finished": tx.execute(_sql.FINISHED).fetchone()[0],
        }
        for workflow in irregular.keys() | {workflow for (workflow,) in tx.execute(_sql.HELD)}:
            for (state,) in tx.execute(_sql.COUNTED_AS, {**now, "workflow": workflow}).fetchall():
                found[state] -= 1
            one = find(tx, workflow)
            if one is not None and one.state != "finished":
                found[one.state] += 1
    return found


def ended(tx: Tx, since: int) -> list[Minute]:
    """Returns how many workflows ended in each minute. [CAT-ENDED]"""
    with one_moment(tx):
        finished: dict[int, int] = dict(tx.execute(_sql.ENDED, {"since": since}).fetchall())
        failed: dict[int, int] = dict(tx.execute(_sql.GIVEN_UP_AT, {"since": since}).fetchall())
    minutes = sorted(finished.keys() | failed.keys())
    return [
        Minute(moment(minute * _MINUTE), finished.get(minute, 0), failed.get(minute, 0))
        for minute in minutes
    ]


def asked(tx: Tx, worker: str, queue: str) -> None:
    """Records that a worker polled a queue. [CAT-WORKERS] [QUE-LIST]"""
    tx.execute(_sql.FORGET_WORKERS, (tx.now - LATELY,))
    tx.execute(_sql.WORKER_ASKED, (worker, tx.now))
    tx.execute(_sql.FORGET_QUEUES, (tx.now - LATELY,))
    tx.execute(_sql.QUEUE_ASKED, (queue, tx.now))
    _keepers.expire(tx)


def workers(tx: Tx) -> list[WorkerSeen]:
    """Returns the workers that hold a workflow or polled recently. [CAT-WORKERS]"""
    rows = tx.execute(_sql.WORKERS, {"now": tx.now, "lately": tx.now - LATELY}).fetchall()
    return [WorkerSeen(worker, moment(at), holds) for worker, at, holds in rows]


def failure(tx: Tx, workflow: str) -> Failure | None:
    """Returns the last failure, until another pass ends. [DUR-PAUSE-SAID] [DUR-FAIL-SAID]"""
    rows = tx.execute(_sql.FAILURE, (workflow,)).fetchall()
    return Failure(rows[0][0], moment(rows[0][1]), rows[0][2] or "") if rows else None


def sweep(tx: Tx, before: int, place: Place) -> tuple[int, Place | None]:
    """Purges a batch that finished before an instant; returns a cursor, or `None` at the end.

    Clauses: [CAT-SWEEP]
    """
    rows: list[Place] = tx.execute(_sql.SWEEP, (*place, before, _PART)).fetchall()
    count = 0
    for _, workflow in rows:
        if (
            tx.execute(_sql.SWEEP_BUSY, (workflow,)).fetchone() is None
            and _claims.live_until(tx, workflow) is None
        ):
            _records.discard(tx, workflow)
            count += 1
    return count, rows[-1] if len(rows) == _PART else None


def queues(tx: Tx) -> list[QueueSeen]:
    """Returns the queues that are paused, have a backlog, or have a worker. [QUE-LIST]"""
    rows = tx.execute(_sql.QUEUES, {"now": tx.now, "lately": tx.now - LATELY}).fetchall()
    return [
        QueueSeen(queue, bool(paused), due, moment_or_none(oldest), moment_or_none(asked))
        for queue, paused, due, oldest, asked in rows
    ]


def pause_queue(tx: Tx, queue: str) -> None:
    """Stops delivering the workflows of a queue. [QUE-PAUSE]"""
    tx.execute(_sql.PAUSE_QUEUE, (queue,))


def resume_queue(tx: Tx, queue: str) -> None:
    """Resumes delivering the workflows of a queue. [QUE-RESUME]"""
    tx.execute(_sql.RESUME_QUEUE, (queue,))
    tx.changes.due.add(queue)
