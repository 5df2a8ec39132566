"""What workflows publish, inside an open transaction."""

from collections.abc import Sequence

from durable_core.errors import Fenced
from durable_sqlite import _claims, _sql
from durable_sqlite._coding import Stored
from durable_sqlite._transaction import Tx

Row = tuple[int, int, str, int, Stored]  # number, time, step, token, value


def publish(
    tx: Tx, workflow: str, token: int, step: str, values: Sequence[Stored], keep: int
) -> int:
    """Adds entries, and returns the number of the last.

    Clauses: [STR-PUBLISH-FENCED] [STR-PUBLISH-RISING] [STR-PUBLISH-KEEP]
    """
    claim = _claims.unless_fenced(tx, workflow, token)
    if claim is None:
        raise Fenced(workflow, token, step)
    _claims.count_as_heartbeat(tx, workflow, claim)
    last: int | None = tx.execute(_sql.LAST_PUBLISHED, (workflow,)).fetchone()[0]
    number = tx.now if last is None else last
    for value in values:
        number += 1
        tx.execute(_sql.PUBLISH, (workflow, number, tx.now, step, token, value))
    tx.execute(_sql.FORGET_PUBLISHED, (workflow, number - keep))
    tx.changes.published[workflow] = number
    return number


def published(tx: Tx, workflow: str, after: int, limit: int) -> list[Row]:
    """Returns the entries after a number. [STR-READ]"""
    return tx.execute(_sql.PUBLISHED, (workflow, after, limit)).fetchall()


def last_number(tx: Tx, workflow: str) -> int:
    """Returns the number of the last entry, or zero. [STR-END]"""
    last: int | None = tx.execute(_sql.LAST_PUBLISHED, (workflow,)).fetchall()[0][0]
    return last or 0
