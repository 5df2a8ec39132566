"""Names what holds back vacuum, for `durable doctor`."""

from durable_postgres import _sql
from durable_postgres._citus_diagnosis import Finding
from durable_postgres._coding import number, text
from durable_postgres._driver import Connection, fetched

# A snapshot is reported once it is so many transactions old, unless it is known to be younger than
# `_SHORT`.
_MANY = 1_000
# In seconds. After `_LONG`, a snapshot is reported even if it is only one transaction old.
_SHORT, _LONG = 1, 60
_HOLDERS = {
    "session": ("the transaction of the session", "let it finish, or call pg_terminate_backend"),
    "standby": ("the standby", "end its long queries, or turn its hot_standby_feedback off"),
    "slot": ("the replication slot", "let its standby catch up, or call pg_drop_replication_slot"),
    "prepared": ("the prepared transaction", "run COMMIT PREPARED or ROLLBACK PREPARED"),
}


async def check_snapshots(connection: Connection) -> list[Finding]:
    """Returns a warning for each of the oldest holders of a snapshot."""
    rows = await fetched(connection, _sql.SNAPSHOTS.encode(), (_MANY, _SHORT, _LONG))
    return [_warn(*row) for row in rows] or [("good", "no old snapshot holds back vacuum")]


def _warn(kind: object, name: object, transactions: object, seconds: object) -> Finding:
    holder, remedy = _HOLDERS[text(kind)]
    duration = "" if seconds is None else f" and {number(seconds):,} s"
    return "warning", (
        f"{holder} {text(name)!r} holds a snapshot that is {number(transactions):,} transactions"
        f"{duration} old, so vacuum removes nothing newer and claiming a workflow gets slower: "
        f"{remedy}"
    )
