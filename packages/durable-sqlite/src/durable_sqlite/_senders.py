"""Remembers the `once` ids of messages that a restart has removed, to recognize repeats.

Everything runs inside an open transaction. No index has the age of the ids. So the first restart in
each hour begins a search for the old ones, and each restart takes it a page further.

Clauses: [DUR-RESTART-ONCE] [CKP-APPEND-ABOVE]
"""

from durable_sqlite import _sql
from durable_sqlite._transaction import Tx

_HOUR = 3_600_000_000  # microseconds
_KEPT = 7 * 24 * _HOUR  # an id is remembered for at least so long after the restart
_KEPT_BY_ENTITY = 24 * _HOUR
_PAGE = 1_000  # ids that one restart checks for their age
# Further ids to check for each new one, so that a search ends however many messages arrive
# meanwhile.
_FOR_EACH_NEW = 4


def remember(tx: Tx, workflow: str, last: str, *, is_entity: bool = False) -> None:
    """Remembers the ids of the messages up to `last` and the highest key, and deletes old ids.

    `is_entity` says that the workflow is an entity, in case its records do not show that. An
    entity's ids are kept for a shorter time.
    """
    after = _find_start(tx, workflow)
    added = tx.execute(_sql.SENT, (tx.now, workflow, last)).rowcount
    tx.execute(_sql.LAST_GONE, (workflow,))
    if after is not None:
        kept = _KEPT_BY_ENTITY if is_entity or _has_entity_turn(tx, workflow) else _KEPT
        _forget_old(tx, workflow, after, _PAGE + _FOR_EACH_NEW * added, kept)


def _has_entity_turn(tx: Tx, workflow: str) -> bool:
    return bool(tx.execute(_sql.HAS_ENTITY_TURN, (workflow,)).fetchall())


def _find_start(tx: Tx, workflow: str) -> str | None:
    """Returns the id after which to search, or `None` if no search is due."""
    rows: list[tuple[str]] = tx.execute(_sql.SENT_CHECKED, (workflow,)).fetchall()
    if rows:
        return rows[0][0]
    has_searched = tx.execute(_sql.RESTARTED_SINCE, (workflow, tx.now - tx.now % _HOUR)).fetchall()
    return None if has_searched else ""


def _forget_old(tx: Tx, workflow: str, after: str, most: int, kept: int) -> None:
    ((count, last),) = tx.execute(_sql.NEXT_SENT, (workflow, after, most)).fetchall()
    tx.execute(_sql.FORGET_SENT, (workflow, after, last, tx.now - kept))
    tx.execute(_sql.NOTE_CHECKED, (workflow, last if count == most else None))
