"""The store's guarantees under the server's current configuration. [DUR-DESCRIBE]"""

from __future__ import annotations

from datetime import timedelta

from durable_core.contract import Description, Word
from durable_postgres import _sql
from durable_postgres._citus_nodes import Durability, durability_of_workers
from durable_postgres._coding import text
from durable_postgres._connection import Connections
from durable_postgres._notifications import Notifier


async def describe(connections: Connections, notifier: Notifier) -> Description:
    """Asks the server how durable a write is that was acknowledged on a pooled connection."""
    ((version, fsync, commit, pages, standbys),) = await connections.call(_sql.SETTINGS)
    servers: list[Durability | None] = [
        Durability(text(fsync), text(commit), text(pages), bool(standbys))
    ]
    if (connections.layout or await connections.read_layout()).is_distributed:
        servers += (await durability_of_workers(connections.call)).values()
    known = [server for server in servers if server is not None]
    at_best: Word = "yes" if len(known) == len(servers) else "unknown"
    kept: Word = at_best if all(server.survives_kill for server in known) else "no"
    flushed: Word = at_best if all(server.survives_power_cut for server in known) else "no"
    # Without a synchronous standby, a failover may lose the last commits. With one configured, we
    # cannot see from here whether it exists, or whether it is the one that takes over.
    elsewhere: Word = "unknown" if all(server.awaits_standby for server in known) else "no"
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
