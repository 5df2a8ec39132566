"""Counts the workflows by name and queue."""

from durable_core.backend.microseconds import moment
from durable_core.backend.names import Tally
from durable_core.contract import NameSeen
from durable_sqlite import _catalog, _sql
from durable_sqlite._transaction import Tx


def counts(tx: Tx, own: str) -> list[NameSeen]:
    """Counts the wakeups, and looks up the workflows whose wakeups may not tell their state.

    Clauses: [CAT-NAMES]
    """
    tally = Tally()
    with _catalog.one_moment(tx):
        rows = tx.execute(_sql.COUNTS_BY_NAME, {"now": tx.now}).fetchall()
        for name, queue, state, count, due in rows:
            tally.add(name, queue, state, count, moment(due) if state == "due" else None)
        for (workflow,) in tx.execute(_sql.UNSURE).fetchall():
            listed = _catalog.find(tx, workflow, own)
            if listed is not None:
                tally.add_listed(listed, own)
    return tally.rows()
