"""Connects to one of the addresses of a URL, any of which may be silent.

The driver tries one address after the other, and waits 130 seconds for a machine that is lost. A
short timeout would instead shut out a server that is slow to wake. So here the attempts overlap: a
slow one goes on while the next begins, and the first connection wins.
"""

import asyncio
import inspect
import time
from asyncio.tasks import sleep
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple, Self, cast

import psycopg
from psycopg import AsyncConnection, pq
from psycopg.abc import ConnDict
from psycopg.conninfo import (
    conninfo_attempts_async,
    conninfo_to_dict,
    make_conninfo,
    timeout_from_conninfo,
)
from psycopg.rows import TupleRow

from durable_postgres import _sql
from durable_postgres._driver import Connection, Pool, answers_of, close

type _Connect = Callable[..., Awaitable[Connection]]

# These durations are in seconds. The two timeouts apply unless the user has set `connect_timeout`.
_POOL_TIMEOUT = 30
_OWN_TIMEOUT = 10  # for the store's own connection, and so for opening the store
_SLOW = 5  # an attempt that takes longer gets another one beside it
# Seconds before the next address is tried too, if only the primary accepts the connection.
_HEAD_START = 1.0
_PAUSE = 0.5  # between two rounds of attempts
_MEMORY = 300.0  # how long an address that did not answer is tried last

# Returns the server's process id, and turns on synchronous commits unless the connection's own
# options say otherwise. Behind a pooler, other clients share the session, so the setting is left
# alone and `_risks` refuses asynchronous commits instead.
_FIRST_QUERY = f"""
SELECT pg_backend_pid() WHERE CASE
    WHEN NOT {_sql.COMMITS_EARLY} OR pg_backend_pid() <> %d THEN true
    WHEN (SELECT source = 'client' FROM pg_show_all_settings() WHERE name = 'synchronous_commit')
        THEN true
    ELSE set_config('synchronous_commit', {_sql.SAFE_COMMITS}, false) IS NOT NULL END
""".encode()

_OF_AN_ADDRESS = "host", "hostaddr", "port", "target_session_attrs"
_OF_THE_CHOICE = *_OF_AN_ADDRESS, "load_balance_hosts", "connect_timeout"


class _Address(NamedTuple):
    """The parameters of libpq in which two attempts differ."""

    host: str | None
    hostaddr: str | None
    port: str | None
    target_session_attrs: str

    @classmethod
    def of(cls, attempt: ConnDict) -> _Address:
        texts = {name: str(value) for name, value in attempt.items()}
        target = texts.get("target_session_attrs", "any")
        return cls(texts.get("host"), texts.get("hostaddr"), texts.get("port"), target)


_silent_until: dict[_Address, float] = {}  # shared by the stores of this process


class StoreConnection(AsyncConnection[TupleRow]):
    """A connection of the pool that the store makes for a URL."""

    @classmethod
    async def connect(cls, conninfo: str = "", **options: object) -> Self:
        """Connects to the first address that accepts."""
        made = await _Route.of(cls.connect_once, conninfo, options, _POOL_TIMEOUT).connect()
        return cast("Self", made)  # `connect_once` has made an instance of `cls`

    @classmethod
    async def connect_once(cls, conninfo: str, **options: object) -> Connection:
        """Connects. Behind a pooler, where clients share a server process, nothing is prepared."""
        connect = cast("_Connect", super().connect)  # the options are the pool's
        made = await connect(conninfo, **options)
        # Without a cursor, which would ask a silent server to cancel the statement.
        answers = answers_of(made, _POOL_TIMEOUT)
        try:
            made.pgconn.send_query(_FIRST_QUERY % made.info.backend_pid)
            process = await answers.next()
            answers.stop()
        except BaseException:
            close(made)
            raise
        if process != b"%d" % made.info.backend_pid:
            made.prepare_threshold = None
        return made


async def connect_like(pool: Pool) -> Connection:
    """Connects to where the pool does, with its options."""
    conninfo = str(await _given(pool.conninfo) or "")
    options = cast("dict[str, object]", await _given(pool.kwargs) or {})  # as the pool takes them
    options = options | {"autocommit": True, "client_encoding": "UTF8"}
    connect = cast("_Connect", pool.connection_class.connect)
    if pool.connection_class is StoreConnection:
        connect = StoreConnection.connect_once
    elif pool.connection_class is not AsyncConnection:
        # The application's class may choose the address itself, and read `conninfo` its own way.
        timeout: object = _SLOW
        with suppress(psycopg.ProgrammingError):
            timeout = _settings(conninfo, options).get("connect_timeout", _SLOW)
        return await connect(conninfo, **(options | {"connect_timeout": timeout}))
    return await _Route.of(connect, conninfo, options, _OWN_TIMEOUT).connect()


async def _given(setting: object) -> object:
    """Returns the value of a pool's setting, which may be a function or an async function.

    A pool takes a function for a value that changes, such as a password.
    """
    value = setting() if callable(setting) else setting
    return await value if inspect.isawaitable(value) else value


def _settings(conninfo: str, options: Mapping[str, object]) -> ConnDict:
    """Returns what decides on the address, also from `PG…` variables and a service file."""
    given = conninfo_to_dict(conninfo)
    for name in ("service", *_OF_THE_CHOICE):
        if options.get(name) is not None:
            given[name] = str(options[name])
    # Only libpq reads a service file. It does so before it refuses this mode, and connects nowhere.
    refused = pq.PGconn.connect_start(make_conninfo("", **(given | {"sslmode": "-"})).encode())
    try:
        found = {one.keyword.decode(): one.val for one in refused.info}
    finally:
        refused.finish()
    return {name: value.decode() for name in _OF_THE_CHOICE if (value := found.get(name))}


@dataclass(frozen=True, slots=True, repr=False)
class _Route:
    """How to reach a server. `timeout` is for each address, in seconds."""

    connect_once: _Connect
    conninfo: str
    options: Mapping[str, object]
    settings: ConnDict
    timeout: int

    @classmethod
    def of(
        cls, connect_once: _Connect, conninfo: str, options: Mapping[str, object], timeout: int
    ) -> _Route:
        settings = _settings(conninfo, options)
        if "connect_timeout" in settings:
            timeout = timeout_from_conninfo(settings)
        return cls(connect_once, conninfo, options, settings, timeout)

    @property
    def _needs_primary(self) -> bool:
        return self.settings.get("target_session_attrs") in ("read-write", "primary")

    @property
    def _head_start(self) -> float:
        """The seconds for which an address is tried before the next one is tried too.

        It is long where the order of the addresses matters, because the next may be a standby.
        """
        if self._needs_primary:
            return _HEAD_START
        return self.timeout if "connect_timeout" in self.settings else _SLOW

    async def connect(self) -> Connection:
        """Returns the first connection. Raises: the driver's error, once each address has failed.

        While a silent address holds up the first round, a standby may be promoted, or a name may
        move to another machine. Further rounds find that server.
        """
        addresses = await self._addresses()
        with _Race() as race:
            first_round = race.start(self._try_each(addresses, self.timeout))
            _ = race.start(self._keep_trying())
            return await race.wait() or first_round.result()

    async def _keep_trying(self) -> Connection:
        await sleep(_SLOW)
        while True:
            with suppress(psycopg.OperationalError):
                addresses = await self._addresses()
                timeout = _SLOW if len(addresses) == 1 else max(_SLOW, round(self._head_start))
                return await self._try_each(addresses, timeout)
            await sleep(_PAUSE)

    async def _addresses(self) -> list[_Address]:
        addresses = [_Address.of(one) for one in await conninfo_attempts_async(self.settings)]
        if self._needs_primary:
            now = time.monotonic()
            addresses.sort(key=lambda address: _silent_until.get(address, now) > now)
        return addresses

    async def _try_each(self, addresses: Sequence[_Address], timeout: int) -> Connection:
        with _Race() as race:
            for address in addresses:
                attempt = race.start(self._try(address, timeout))
                if made := await race.wait(self._head_start):
                    return made
                if not attempt.done():
                    _silent_until[address] = time.monotonic() + _MEMORY
            while race.is_open:
                if made := await race.wait():
                    return made
            raise _one_error(addresses, race.errors)

    async def _try(self, address: _Address, timeout: int) -> Connection:
        options = {**self.options, **address._asdict(), "connect_timeout": timeout}
        made = await self.connect_once(self.conninfo, **options)
        _silent_until.pop(address, None)
        return made


class _Race:
    """Attempts that run together. At the end of its `with`, only the winner's connection stays."""

    def __init__(self) -> None:
        self._attempts: list[asyncio.Task[Connection]] = []
        self._running: set[asyncio.Task[Connection]] = set()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for attempt in self._attempts:
            attempt.cancel()
            attempt.add_done_callback(_discard)

    @property
    def is_open(self) -> bool:
        return bool(self._running)

    @property
    def errors(self) -> list[BaseException]:
        """The error of each attempt, once all have failed."""
        return [error for attempt in self._attempts if (error := attempt.exception())]

    def start(self, connecting: Coroutine[object, object, Connection]) -> asyncio.Task[Connection]:
        attempt = asyncio.create_task(connecting)
        self._attempts.append(attempt)
        self._running.add(attempt)
        return attempt

    async def wait(self, seconds: float | None = None) -> Connection | None:
        """Waits for an attempt to end, and returns its connection if it has one."""
        ended, self._running = await asyncio.wait(
            self._running, timeout=seconds, return_when=asyncio.FIRST_COMPLETED
        )
        for attempt in ended:
            if not isinstance(attempt.exception(), psycopg.OperationalError):
                self._attempts.remove(attempt)
                return attempt.result()
        return None


def _discard(attempt: asyncio.Task[Connection]) -> None:
    with suppress(Exception, asyncio.CancelledError):
        close(attempt.result())


def _one_error(addresses: Sequence[_Address], errors: Sequence[BaseException]) -> BaseException:
    """Returns an error that names each address. A server's own refusal comes before a timeout."""
    if len(errors) == 1:
        return errors[0]
    refusals = [one for one in errors if not isinstance(one, psycopg.errors.ConnectionTimeout)]
    chosen = (refusals or errors)[-1]
    lines = [
        f"- {address.host or address.hostaddr}, port {address.port}: {error}"
        for address, error in zip(addresses, errors, strict=True)
    ]
    chosen.args = ("\n".join([str(chosen), "No address has accepted the connection:", *lines]),)
    return chosen
