"""Starts a Citus cluster for tests: a coordinator and its worker nodes, all on 127.0.0.1."""

from collections.abc import Generator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from durable_conformance.servers._find import Image, find
from durable_conformance.servers._postgres import PostgresServer, start_postgres
from durable_conformance.servers._units import own_keeper

_SETTINGS = {
    "shared_preload_libraries": "citus",
    "citus.local_hostname": "127.0.0.1",
    "citus.node_conninfo": "sslmode=disable",
    "citus.enable_statistics_collection": "off",  # no telemetry
    "citus.shard_count": "4",
}
_QUERY_SECONDS = 120.0  # distributed DDL and shard moves are slow
# The image's entry point sets the database up through this socket.
_IN_IMAGE = {"unix_socket_directories": "/var/run/postgresql"}


@dataclass(frozen=True, slots=True)
class CitusCluster:
    """A Citus cluster. The extension is in the database `postgres` of each node.

    Args:
        coordinator: the node that clients connect to. It holds no shards.
        workers: the nodes that hold the shards.
    """

    coordinator: PostgresServer
    workers: tuple[PostgresServer, ...]

    @property
    def url(self) -> str:
        """The URL of the coordinator."""
        return self.coordinator.url

    @property
    def nodes(self) -> tuple[PostgresServer, ...]:
        """The coordinator, and then the workers."""
        return self.coordinator, *self.workers

    def move_shard(self, table: str, value: str, *, blocking: bool = True) -> None:
        """Moves the shard of a distribution value to the next worker, with its co-located shards.

        Writes to these shards wait meanwhile. With `blocking=False` they wait only for the switch,
        as with the rebalancer: that needs the setting `wal_level=logical`.

        Raises:
            QueryError: the coordinator refused.
        """
        table, value = (text.replace("'", "''") for text in (table, value))
        ((shard, port),) = self.coordinator.query(
            "SELECT shardid, nodeport FROM pg_dist_shard_placement "
            f"WHERE shardid = get_shard_id_for_distribution_column('{table}', '{value}')"
        )
        ports = [str(worker.port) for worker in self.workers]
        target = ports[(ports.index(str(port)) + 1) % len(ports)]
        mode = "block_writes" if blocking else "force_logical"
        # First remove what an earlier move has left behind.
        self.coordinator.query("CALL citus_cleanup_orphaned_resources()")
        self.coordinator.query(
            f"SELECT citus_move_shard_placement({shard}, '127.0.0.1', {port}, "
            f"'127.0.0.1', {target}, shard_transfer_mode => '{mode}')"
        )


@contextmanager
def citus(
    *,
    workers: int = 2,
    settings: Mapping[str, str] | None = None,
    folder: Path | None = None,
    env: Mapping[str, str] | None = None,
) -> Generator[CitusCluster]:
    """Gives a Citus cluster of one's own, and ends it.

    It comes from a Postgres that has the extension installed, or else from the official image.

    Args:
        workers: the number of worker nodes.
        settings: as in postgresql.conf, for every node. A new table has four shards by default.
        folder: where the data of all nodes shall be. A temporary folder otherwise.
        env: variables for the processes of all nodes.

    Raises:
        NoServer: there is nothing to start it from.
        DidNotStart: it was found and does not start.
        ValueError: `workers` is less than one.
    """
    if workers < 1:
        raise ValueError(f"a Citus cluster needs at least one worker, and workers is {workers}")
    program = find("citus")
    options = {**_SETTINGS, **(_IN_IMAGE if isinstance(program, Image) else {}), **(settings or {})}
    with ExitStack() as exits:
        coordinator, *others = nodes = [
            exits.enter_context(
                start_postgres(own_keeper(), program, settings=options, folder=folder, env=env)
            )
            for _ in range(1 + workers)
        ]
        for node in nodes:
            node.query_seconds = _QUERY_SECONDS
            node.query("CREATE EXTENSION IF NOT EXISTS citus")
        coordinator.query(f"SELECT citus_set_coordinator_host('127.0.0.1', {coordinator.port})")
        for node in others:
            coordinator.query(f"SELECT citus_add_node('127.0.0.1', {node.port})")
        yield CitusCluster(coordinator, tuple(others))
