"""Where the workflows and the money are: a file, or servers with their network."""

import json
import shutil
import sqlite3
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, closing
from importlib.util import find_spec
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from conformance.faults.books import Line
from conformance.faults.clock import Clock
from durable_conformance.proxy import Proxy
from durable_conformance.servers import (
    Disk,
    PostgresServer,
    RedisServer,
    Server,
    citus,
    pgbouncer,
    postgres,
    postgres_standby,
    redis,
    redis_cluster,
)
from durable_conformance.servers._resp import Reply
from durable_conformance.servers._server import wait_until

TABLE: Final = "CREATE TABLE ledger (id {} PRIMARY KEY, name text, account text, cents integer)"
# Co-located with the workflows. `id` orders the lines of one workflow.
DISTRIBUTED_TABLE: Final = """
CREATE TABLE ledger (workflow text COLLATE "C", id bigint, name text, account text, cents integer);
CREATE INDEX ON ledger (workflow);
SELECT create_distributed_table('ledger', 'workflow', colocate_with => 'workflow_checkpoint')
"""
READ: Final = "SELECT name, account, cents FROM ledger ORDER BY id"
ENDS_IN_SQL: Final = "SELECT workflow, count(*), max(at) FROM workflow_checkpoint GROUP BY workflow"
ENDS_IN_LUA: Final = """
local ends = {}
for _, list in ipairs(redis.call('KEYS', '*}:l:*')) do
  local last = redis.sha1hex(redis.call('LINDEX', list, -1))
  table.insert(ends, {string.match(list, '}:l:(.*)$'), last})
end
return ends
"""


class Place(ABC):
    """One datastore. `url` is where clients find it."""

    url: str
    replicas = 0
    """How many replicas must have each write before it is acknowledged."""

    is_distributed = False
    """Whether the ledger is distributed by workflow."""

    def __init__(self, exits: ExitStack, room: Path, disk: Disk | None) -> None:
        self.disk, self._exits = disk, exits
        self._folder = None if disk is None else disk.folder
        self.losses = Counter[str]()  # how often each workflow was set back

    def put_right(self) -> None:
        """Undo whatever a fault has done.

        It raises while that takes longer, and is to be called again.
        """
        if self.disk is not None:
            self.disk.free()

    def damage(self) -> list[str] | None:
        """Return what the database's own check finds wrong, or `None` if it has no such check."""
        return None

    @abstractmethod
    def lines(self) -> list[Line]:
        """Read the ledger, past the library that is under test."""


class SqlitePlace(Place):
    """A file.

    Only SQLite may open it or its log here: closing such a file drops the locks of the process.
    """

    def __init__(self, exits: ExitStack, room: Path, disk: Disk | None) -> None:
        super().__init__(exits, room, disk)
        self.path = (self._folder or room) / "store.db"
        self.url = f"sqlite:///{self.path}"
        with closing(sqlite3.connect(self.path)) as connection:
            connection.execute(TABLE.format("INTEGER"))

    def damage(self) -> list[str]:
        try:
            with closing(sqlite3.connect(self.path)) as connection:
                found = [str(row) for (row,) in connection.execute("PRAGMA integrity_check")]
        except sqlite3.DatabaseError as error:  # too damaged to be checked
            return [repr(error)]
        return [] if found == ["ok"] else found

    def lines(self) -> list[Line]:
        with closing(sqlite3.connect(self.path)) as connection:
            return [
                (str(name), str(account), int(cents))
                for name, account, cents in connection.execute(READ)
            ]


class ServerPlace(Place):
    """Servers, the first of them behind a proxy."""

    def __init__(self, exits: ExitStack, room: Path, disk: Disk | None) -> None:
        super().__init__(exits, room, disk)
        self.clock = (
            Clock(Path(exits.enter_context(TemporaryDirectory())))
            if find_spec("libfaketime")
            else None
        )
        self._env = None if self.clock is None else self.clock.env
        self._reached = self._first()
        self.proxy = exits.enter_context(Proxy(self._reached.url))
        self.url = self.proxy.url

    @property
    @abstractmethod
    def servers(self) -> list[Server]:
        """The servers that run, the one that clients talk to first."""

    @abstractmethod
    def _first(self) -> Server:
        """Start the first server."""

    def put_right(self) -> None:
        super().put_right()
        self.proxy.delay()
        self.proxy.thaw()
        _bring_back(self.servers)


def _bring_back(servers: Iterable[Server]) -> None:
    for server in servers:
        if server.running:
            server.resume()
        else:
            server.start()


class ReplicatedPlace(ServerPlace):
    """A server whose replica can take over behind the same proxy."""

    _silent: Server | None = None
    _ends_before_loss: Mapping[str, object] | None = None

    def promote(self, *, silently: bool = False) -> None:
        """Kill the server for good, or pause it, so that its connections stay open.

        Its replica, which has all that was acknowledged, takes over in `put_right`.
        """
        self.prepare_replica()
        old = self._put_replica_first()
        if self._silent is not None:
            self._silent.remove()
        self._silent = old if silently else None
        if silently:
            old.pause()
        else:
            old.remove()

    def promote_lagging(self) -> None:
        """Kill the server for good. Its replica takes over with what it had at `fall_behind`."""
        self._begin_loss()
        self._put_replica_first().remove()

    def _begin_loss(self) -> None:
        """Turn clients away until `put_right`, and note how far each history has come."""
        self.proxy.refuse()
        self.proxy.cut()
        self._ends_before_loss = self._ends()

    def _end_loss(self) -> None:
        if (before := self._ends_before_loss) is not None:
            after = self._ends()
            self.losses.update(
                one for one in {*before, *after} if before.get(one) != after.get(one)
            )
            self._ends_before_loss = None
        self.proxy.accept()

    @abstractmethod
    def _ends(self) -> Mapping[str, object]:
        """Give a fingerprint of each history's end, as the first server has it."""

    @abstractmethod
    def prepare_replica(self) -> None:
        """Have a replica that follows the server."""

    @abstractmethod
    def fall_behind(self) -> None:
        """Have the replica get everything so far, and nothing more."""

    @abstractmethod
    def _put_replica_first(self) -> Server:
        """Make the replica the first server, and give the one that it replaces."""

    @abstractmethod
    def _take_over(self) -> None:
        """Have the first server take writes, which may have been a replica until now."""

    def put_right(self) -> None:
        super().put_right()
        first = self.servers[0]
        if first is not self._reached:
            self._take_over()
            self.proxy.forward(first.url, cut=self._silent is None)
            self._reached = first
        self._end_loss()


class PostgresPlace(ReplicatedPlace):
    """Postgres with its own settings, which are the safe ones.

    A standby is made when it is to take over.
    """

    def _first(self) -> Server:
        self.server = self._exits.enter_context(postgres(folder=self._folder, env=self._env))
        self.server.query(TABLE.format("bigserial"))
        return self.server

    @property
    def servers(self) -> list[Server]:
        return [self.server]

    def lines(self) -> list[Line]:
        return _lines_in(self.server)

    def _ends(self) -> Mapping[str, object]:
        return {str(workflow): end for workflow, *end in self.server.query(ENDS_IN_SQL)}

    def prepare_replica(self) -> None:
        self._standby = self._exits.enter_context(
            postgres_standby(self.server, folder=self._folder, env=self._env)
        )

    def fall_behind(self) -> None:
        standby = self._standby
        self._stop_waiting_for_standby()
        ((flushed,),) = self.server.query("SELECT pg_current_wal_flush_lsn()")
        has_all = f"SELECT pg_last_wal_replay_lsn() >= '{flushed}'"
        wait_until(lambda: standby.query(has_all) == [["t"]], "the standby has everything")
        standby.query("ALTER SYSTEM SET primary_conninfo = ''")
        standby.query("SELECT pg_reload_conf()")
        wait_until(lambda: not standby.query("SELECT 1 FROM pg_stat_wal_receiver"), "it is cut off")

    def _stop_waiting_for_standby(self) -> None:
        self.server.query("ALTER SYSTEM RESET synchronous_standby_names")
        self.server.query("SELECT pg_reload_conf()")

    def _put_replica_first(self) -> Server:
        old, self.server = self.server, self._standby
        return old

    def _take_over(self) -> None:
        if self.server.query("SELECT pg_is_in_recovery()") == [["t"]]:
            self.server.query("SELECT pg_promote()")

    def put_right(self) -> None:
        super().put_right()
        # Where a standby was not finished, all commits would wait for it.
        self._stop_waiting_for_standby()


class PgBouncerPlace(ServerPlace):
    """Postgres behind PgBouncer in transaction mode. The proxy stands in front of PgBouncer."""

    def _first(self) -> Server:
        self.server = self._exits.enter_context(postgres(folder=self._folder, env=self._env))
        self.server.query(TABLE.format("bigserial"))
        settings = {"server_login_retry": "1"}  # or each crash of Postgres would last 15 seconds
        return self._exits.enter_context(pgbouncer(self.server, settings=settings))

    @property
    def servers(self) -> list[Server]:
        return [self.server]

    def lines(self) -> list[Line]:
        return _lines_in(self.server)


class CitusPlace(ServerPlace):
    """A Citus coordinator with two worker nodes, and the store in the Citus layout."""

    is_distributed = True

    def _first(self) -> Server:
        from durable_postgres._schema import printed  # each store is there only where it is used

        settings = {"wal_level": "logical"}
        self.cluster = self._exits.enter_context(
            citus(settings=settings, folder=self._folder, env=self._env)
        )
        self.cluster.coordinator.query(printed(layout="citus"))
        self.cluster.coordinator.query(DISTRIBUTED_TABLE)
        return self.cluster.coordinator

    @property
    def servers(self) -> list[Server]:
        return list(self.cluster.nodes)

    def lines(self) -> list[Line]:
        return _lines_in(self.cluster.coordinator)


def _lines_in(server: PostgresServer) -> list[Line]:
    return [
        (str(name), str(account), int(str(cents))) for name, account, cents in server.query(READ)
    ]


class RedisPlace(ReplicatedPlace):
    """Redis that flushes each write before it answers, and one replica that must have it, too."""

    replicas = 1

    def _first(self) -> Server:
        self.server = self._made()
        self.replica: RedisServer | None = None
        self._second_replica: RedisServer | None = None
        return self.server

    @property
    def servers(self) -> list[Server]:
        return [self.server] if self.replica is None else [self.server, self.replica]

    def _made(self) -> RedisServer:
        config = {"repl-diskless-sync-delay": "0"}
        return self._exits.enter_context(redis(config=config, folder=self._folder, env=self._env))

    def _have_replica(self) -> None:
        """Wait for a replica that has everything on its disk: no other may take over."""
        if self.replica is None:
            self.replica = self._made()
        # a server that was started again has forgotten it
        self.replica.call("REPLICAOF", "127.0.0.1", self.server.port)
        wanted = int(self.server.info("replication")["master_repl_offset"])
        heard, kept = self.replica.info("replication"), self.replica.info("persistence")
        if heard["master_link_status"] != "up" or int(heard["slave_repl_offset"]) < wanted:
            raise TimeoutError("the replica has not heard everything")
        if "1" in (kept["aof_rewrite_in_progress"], kept["aof_rewrite_scheduled"]):
            # where that has failed before, it would wait for minutes by itself
            if kept["aof_rewrite_in_progress"] == "0":
                self.replica.call("BGREWRITEAOF")
            raise TimeoutError("the replica has not written everything to its file")

    def lines(self) -> list[Line]:
        return list(_lines_on(self.server))

    def _ends(self) -> Mapping[str, object]:
        ends = map(_items, _items(self.server.call("EVAL", ENDS_IN_LUA, 0)))
        return {_text(workflow): end for workflow, end in ends}

    def prepare_replica(self) -> None:
        """`put_right` has made one."""

    def fall_behind(self) -> None:
        replica = self.replica
        assert replica is not None
        if self.replicas:
            self._have_second_replica()
        wanted = int(self.server.info("replication")["master_repl_offset"])
        wait_until(
            lambda: int(replica.info("replication")["slave_repl_offset"]) >= wanted,
            "the replica has everything",
        )
        replica.call("REPLICAOF", "NO", "ONE")

    def _have_second_replica(self) -> None:
        """It acknowledges the writes while the first is behind, and then takes its place."""
        second = self._second_replica = self._made()
        second.call("REPLICAOF", "127.0.0.1", self.server.port)
        wait_until(
            lambda: second.info("replication")["master_link_status"] == "up",
            "the second replica follows",
        )

    def take_snapshot(self) -> Path:
        """Save the data, and give the file."""
        _, folder = _items(self.server.call("CONFIG", "GET", "dir"))
        self.server.call("SAVE")
        return Path(_text(folder), "dump.rdb").rename(Path(_text(folder), "snapshot"))

    def restore(self, snapshot: Path) -> None:
        """Kill the server. It starts again in `put_right`, and has only the snapshot."""
        self._begin_loss()
        self.server.kill()
        # With `appendonly`, Redis ignores dump.rdb, but reads a snapshot under the name below.
        shutil.rmtree(snapshot.with_name("appendonlydir"), ignore_errors=True)
        snapshot.rename(snapshot.with_name("appendonly.aof"))

    def _put_replica_first(self) -> Server:
        assert self.replica is not None
        old, self.server = self.server, self.replica
        self.replica, self._second_replica = self._second_replica, None
        return old

    def _take_over(self) -> None:
        self.server.call("REPLICAOF", "NO", "ONE")

    def put_right(self) -> None:
        if self._second_replica is not None:
            # Its fault broke off. It would acknowledge writes that the first lacks in a `promote`.
            self._second_replica.remove()
            self._second_replica = None
        super().put_right()
        self.server.call("CONFIG", "SET", "maxmemory", "0")
        self._have_replica()


class RedisClusterPlace(Place):
    """Three masters that flush each write before they answer. They have no replicas."""

    def __init__(self, exits: ExitStack, room: Path, disk: Disk | None) -> None:
        super().__init__(exits, room, disk)
        self.cluster = exits.enter_context(redis_cluster(replicas=0))
        nodes = ",".join(f"127.0.0.1:{node.port}" for node in self.cluster.nodes)
        self.url = f"redis+cluster://{nodes}"

    def lines(self) -> list[Line]:
        return [line for node in self.cluster.nodes for line in _lines_on(node)]

    def put_right(self) -> None:
        super().put_right()
        _bring_back(self.cluster.nodes)
        self.cluster.wait_until_whole()


def _lines_on(server: RedisServer) -> Iterator[Line]:
    for ledger in _items(server.call("KEYS", "*ledger")):
        for line in _items(server.call("LRANGE", _text(ledger), 0, -1)):
            name, account, cents = json.loads(_text(line))
            yield name, account, int(cents)


def _items(reply: Reply) -> list[Reply]:
    assert isinstance(reply, list)
    return reply


def _text(reply: Reply) -> str:
    assert isinstance(reply, bytes)
    return reply.decode()


PLACES: Final[Mapping[str, Callable[[ExitStack, Path, Disk | None], Place]]] = {
    "sqlite": SqlitePlace,
    "postgres": PostgresPlace,
    "pgbouncer": PgBouncerPlace,
    "citus": CitusPlace,
    "redis": RedisPlace,
    "redis-cluster": RedisClusterPlace,
}
