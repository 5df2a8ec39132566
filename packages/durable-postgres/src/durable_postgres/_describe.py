"""The store's guarantees under the server's current configuration. [DUR-DESCRIBE]"""

from __future__ import annotations

from datetime import timedelta

from durable_core.contract import Description, Word
from durable_postgres import sql
from durable_postgres._connection import Connections
from durable_postgres._notifications import Notifier


async def describe(connections: Connections, notifier: Notifier) -> Description:
    """Asks the server how durable a write is that was acknowledged on a pooled connection."""
    ((version, fsync, commit, pages, standbys),) = await connections.call(sql.SETTINGS)
    kept: Word = "no" if commit == "off" else "yes"
    flushed: Word = "yes" if kept == "yes" and fsync == "on" and pages == "on" else "no"
    # Without a synchronous standby, a failover may lose the last commits. With one configured, we
    # cannot see from here whether it exists, or whether it is the one that takes over.
    elsewhere: Word = (
        "unknown" if standbys and commit in ("on", "remote_apply", "remote_write") else "no"
    )
    return Description(
        product="PostgreSQL",
        version=str(version),
        survives_kill=kept,
        survives_power_cut=flushed,
        survives_failover=elsewhere,
        transacts=True,
        undoes=True,
        interleaves=True,
        co_commits=True,
        joins=True,
        lists=True,
        poll=timedelta(seconds=notifier.poll),
    )
