"""The store's guarantees under the server's current configuration."""

from dataclasses import dataclass
from datetime import timedelta

from durable_core.contract import Description, Word
from durable_postgres import _sql
from durable_postgres._coding import text
from durable_postgres._connection import Connections
from durable_postgres._layout import Fetch
from durable_postgres._notifications import Notifier

# On Citus the worker nodes hold the workflows, so their settings count too.
_WORKER_SETTINGS = """
SELECT nodename || ':' || nodeport, success, result FROM run_command_on_workers($$
    SELECT concat_ws(' ', current_setting('fsync'), current_setting('synchronous_commit'),
        current_setting('full_page_writes'), current_setting('synchronous_standby_names') <> '')
$$) ORDER BY 1
"""


async def describe(connections: Connections, notifier: Notifier) -> Description:
    """Asks the server how durable a write is that was acknowledged on a pooled connection.

    Clauses: [DUR-DESCRIBE]
    """
    ((version, fsync, commit, pages, standbys),) = await connections.call(_sql.SETTINGS)
    servers: list[Durability | None] = [
        Durability(text(fsync), text(commit), text(pages), bool(standbys))
    ]
    if (connections.layout or await connections.read_layout()).is_distributed:
        servers += (await durability_of_workers(connections.call)).values()
    known = [server for server in servers if server is not None]
    at_best: Word = "yes" if len(known) == len(servers) else "unknown"
    kept: Word = at_best if all(server.survives_kill for server in known) else "no"
    flushed: Word = at_best
    if unflushed := [server for server in known if not server.survives_power_cut]:
        # A hosted server may leave the flush to its storage, which acts as a synchronous standby.
        flushed = "unknown" if all(server.awaits_standby for server in unflushed) else "no"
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
        keeps_position=True,
        poll=timedelta(seconds=notifier.poll),
    )


@dataclass(frozen=True, slots=True)
class Durability:
    """The settings of one server that decide what a commit survives."""

    fsync: str
    synchronous_commit: str
    full_page_writes: str
    has_standbys: bool

    @property
    def survives_kill(self) -> bool:
        """Whether a commit is written before it is acknowledged."""
        return self.synchronous_commit != "off"

    @property
    def survives_power_cut(self) -> bool:
        """Whether a commit is flushed to disk before it is acknowledged."""
        return self.survives_kill and self.fsync == "on" and self.full_page_writes == "on"

    @property
    def awaits_standby(self) -> bool:
        """Whether a commit reaches a standby before it is acknowledged."""
        return self.has_standbys and self.synchronous_commit not in ("off", "local")


async def durability_of_workers(fetch: Fetch) -> dict[str, Durability | None]:
    """Returns the settings of each worker node by its address, or `None` if it does not answer."""
    rows = await fetch(_WORKER_SETTINGS, ())
    return {text(node): _parse(text(reply)) if answered else None for node, answered, reply in rows}


def _parse(settings: str) -> Durability:
    fsync, commit, pages, has_standbys = settings.split()
    return Durability(fsync, commit, pages, has_standbys == "t")
