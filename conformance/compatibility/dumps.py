"""Empty stores, and their contents as text that any supported version of the server restores."""

from __future__ import annotations

import atexit
import json
import sqlite3
import tempfile
from collections.abc import Generator, Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import cache
from typing import TypeAlias, cast

import psycopg
from psycopg.sql import SQL, Identifier, Literal

from durable_conformance import servers
from durable_conformance.servers._resp import Reply

Command: TypeAlias = list[bytes]


@contextmanager
def empty(store: str) -> Generator[str]:
    """Gives the URL of an empty store."""
    if store == "sqlite":
        with tempfile.TemporaryDirectory() as folder:
            yield f"sqlite:///{folder}/workflows.db"
    elif store == "postgres":
        with servers.fresh_database(_postgres()) as url:
            yield url
    else:
        # of its own, because the keys of a fixture have fixed names
        with servers.redis() as server:
            yield server.url


@cache
def _postgres() -> servers.Address:
    """Keeps the shared server until this process ends, or it would start anew for each store."""
    held = ExitStack()
    atexit.register(held.close)
    return held.enter_context(servers.shared("postgres"))


def dump(store: str, url: str) -> str:
    """Returns the contents of a store: for Postgres its rows without the schema."""
    lines = {"sqlite": _sqlite_lines, "postgres": _postgres_lines, "redis": _redis_lines}[store](
        url
    )
    return "".join(f"{line}\n" for line in lines)


def restore(store: str, url: str, text: str) -> None:
    """Runs the statements or commands of a dump."""
    if store == "sqlite":
        with _sqlite(url) as file:
            file.executescript(text)
    elif store == "postgres":
        with psycopg.connect(url, autocommit=True) as connection:
            connection.execute(text.encode())
    else:
        with servers.Resp(url) as server:
            server.call("MULTI")  # or the server flushes its log after each command
            for line in text.splitlines():
                server.call(*(word.encode("latin-1") for word in json.loads(line)))
            server.call("EXEC")


def _sqlite(url: str) -> closing[sqlite3.Connection]:
    return closing(sqlite3.connect(url.removeprefix("sqlite:///")))


def _sqlite_lines(url: str) -> Iterator[str]:
    with _sqlite(url) as file:
        for pragma in "journal_mode", "application_id", "user_version":
            (value,) = file.execute(f"PRAGMA {pragma}").fetchone()
            yield f"PRAGMA {pragma} = {value};"
        yield from file.iterdump()


_TABLES = """
    SELECT n.nspname, c.relname, array_agg(a.attname::text ORDER BY a.attnum)
    FROM pg_class c
    JOIN pg_namespace n ON n.oid = c.relnamespace
    JOIN pg_attribute a ON a.attrelid = c.oid
    WHERE c.relkind IN ('r', 'p') AND NOT c.relispartition AND a.attnum > 0 AND NOT a.attisdropped
        AND c.relname LIKE 'workflow%' AND c.relname <> 'workflow_schema'
    GROUP BY 1, 2 ORDER BY 1, 2
"""
_SEQUENCES = (
    "SELECT schemaname || '.' || sequencename, last_value FROM pg_sequences WHERE last_value IS "
    "NOT NULL ORDER BY 1"
)


def _postgres_lines(url: str) -> Iterator[str]:
    with psycopg.connect(url, options="-c TimeZone=UTC") as connection:
        for schema, name, columns in connection.execute(_TABLES).fetchall():
            table = Identifier(schema, name)
            as_text = SQL(", ").join(
                SQL("{}::text").format(Identifier(column)) for column in columns
            )
            for row in connection.execute(SQL("SELECT {} FROM {}").format(as_text, table)):
                values = SQL(", ").join(map(Literal, row))
                yield SQL("INSERT INTO {} VALUES ({});").format(table, values).as_string(connection)
        for sequence, last in connection.execute(_SEQUENCES):
            yield f"SELECT setval('{sequence}', {last});"


def _redis_lines(url: str) -> Iterator[str]:
    """Yields one command a line, as a JSON array in which each character is one byte."""
    with servers.Resp(url) as server:
        for key in sorted(_words(server.call("KEYS", "*"))):
            commands = list(_redis_commands(server, key))
            if (left := server.call("PTTL", key)) not in (-1, -2):
                commands.append([b"PEXPIRE", key, _word(left)])
            for command in commands:
                yield json.dumps([word.decode("latin-1") for word in command])


def _redis_commands(server: servers.Resp, key: bytes) -> Iterator[Command]:
    match _word(server.call("TYPE", key)):
        case b"string":
            yield [b"SET", key, _word(server.call("GET", key))]
        case b"list":
            yield from ([b"RPUSH", key, item] for item in _words(server.call("LRANGE", key, 0, -1)))
        case b"set":
            yield from (
                [b"SADD", key, member] for member in sorted(_words(server.call("SMEMBERS", key)))
            )
        case b"hash":
            fields = _pairs(server.call("HGETALL", key))
            yield from ([b"HSET", key, name, _word(fields[name])] for name in sorted(fields))
        case b"zset":
            scores = _pairs(server.call("ZRANGE", key, 0, -1, "WITHSCORES"))
            yield from ([b"ZADD", key, _word(score), member] for member, score in scores.items())
        case b"stream":
            yield from _stream_commands(server, key)
        case b"none":  # it has expired since it was listed
            return
        case other:
            raise NotImplementedError(f"{key!r} is of type {other!r}")


def _stream_commands(server: servers.Resp, key: bytes) -> Iterator[Command]:
    for entry, fields in map(_items, _items(server.call("XRANGE", key, "-", "+"))):
        yield [b"XADD", key, _word(entry), *_words(fields)]
    for group in map(_pairs, _items(server.call("XINFO", "GROUPS", key))):
        name = _word(group[b"name"])
        yield [b"XGROUP", b"CREATE", key, name, _word(group[b"last-delivered-id"]), b"MKSTREAM"]
        for taken, consumer, idle, count in map(
            _words, _items(server.call("XPENDING", key, name, "-", "+", 1000))
        ):
            yield [
                b"XCLAIM",
                key,
                name,
                consumer,
                b"0",
                taken,
                b"IDLE",
                idle,
                b"RETRYCOUNT",
                count,
                b"FORCE",
                b"JUSTID",
            ]
    yield [b"XSETID", key, _word(_pairs(server.call("XINFO", "STREAM", key))[b"last-generated-id"])]


def _word(reply: Reply) -> bytes:
    return reply if isinstance(reply, bytes) else str(reply).encode()


def _items(reply: Reply) -> list[Reply]:
    return cast("list[Reply]", reply)


def _words(reply: Reply) -> list[bytes]:
    return [_word(item) for item in _items(reply)]


def _pairs(reply: Reply) -> dict[bytes, Reply]:
    items = _items(reply)
    return dict(zip(map(_word, items[::2]), items[1::2], strict=True))
