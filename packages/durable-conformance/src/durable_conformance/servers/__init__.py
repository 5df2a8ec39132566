"""Real servers for tests: found, started, fault-injected, and removed however the tests end.

A server comes from the first of these that is there: the path in `DURABLE_TEST_<KIND>_BIN`, the
system's program, a Docker engine with testcontainers, a wheel. Where none is, `NoServer` says what
to install. `shared` gives one server to all processes of a test run, and takes the one at
`DURABLE_TEST_<KIND>_URL` before any other; the rest give dedicated servers, which can be killed
and paused.

    python -m durable_conformance.servers      shows what would be used, and from where

For Linux and macOS. Postgres needs psycopg, which the extra `servers` installs.
"""

from durable_conformance.servers._citus import CitusCluster, citus
from durable_conformance.servers._cluster import Cluster, redis_cluster
from durable_conformance.servers._disk import Disk, NoDisk, disk
from durable_conformance.servers._find import Binary, Image, NoServer, find, may_be_missing
from durable_conformance.servers._fresh import fresh_database, fresh_namespace
from durable_conformance.servers._pgbouncer import PgBouncerServer, pgbouncer
from durable_conformance.servers._ports import free_port, free_ports
from durable_conformance.servers._postgres import PostgresServer, postgres, postgres_standby
from durable_conformance.servers._query import QueryError
from durable_conformance.servers._redis import (
    RedisServer,
    Replicated,
    Watched,
    redis,
    redis_replica,
    sentinel,
)
from durable_conformance.servers._resp import ReplyError, Resp
from durable_conformance.servers._server import Address, Server
from durable_conformance.servers._share import given, shared
from durable_conformance.servers._units import DidNotStart

__all__ = [
    "Address",
    "Binary",
    "CitusCluster",
    "Cluster",
    "DidNotStart",
    "Disk",
    "Image",
    "NoDisk",
    "NoServer",
    "PgBouncerServer",
    "PostgresServer",
    "QueryError",
    "RedisServer",
    "Replicated",
    "ReplyError",
    "Resp",
    "Server",
    "Watched",
    "citus",
    "disk",
    "find",
    "free_port",
    "free_ports",
    "fresh_database",
    "fresh_namespace",
    "given",
    "may_be_missing",
    "pgbouncer",
    "postgres",
    "postgres_standby",
    "redis",
    "redis_cluster",
    "redis_replica",
    "sentinel",
    "shared",
]
