"""Follows the primary that Redis Sentinel reports.

After a planned failover, the old primary accepts writes for about ten seconds and then drops them.
Only the sentinels know, so the store keeps asking them. It asks each on its own, so that a silent
one holds up nobody.

A sentinel announces a failover a few tenths of a second before it promotes a replica. From then on
calls wait for the new primary. That narrows the race, but a call in flight can still be lost.
"""

import asyncio
import math
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import cast
from weakref import WeakSet

from redis.asyncio import Redis
from redis.asyncio.sentinel import (
    MasterNotFoundError,
    Sentinel,
    SentinelConnectionPool,
    SentinelManagedConnection,
)
from redis.exceptions import AuthenticationError, NoPermissionError, ResponseError

from durable_redis._connection import Reply, Route, SharedConnection, Subscription, flat, packed
from durable_redis._primaries import ONLY_NODE, Background, Primaries, connection_like

type Address = tuple[str, int]

_INTERVAL = 0.5  # seconds between two questions to a sentinel
_INTERVAL_IN_SWITCH = 0.05  # seconds between two questions while calls wait for a failover
# Seconds after which calls stop waiting for a failover, because the promotion is stuck.
_LONGEST_SWITCH = 5.0
_GRACE = 0.25  # seconds that a call waits for further sentinels to answer
_FIRST_ANSWER = 2.0  # seconds that `durable doctor` waits for a sentinel
_OUTDATED = 1.0  # seconds after which calls first wait for a newer report


@dataclass(frozen=True, slots=True)
class _Report:
    """What one sentinel knows of the primary. `epoch` rises with each failover.

    `replaced` is the former primary, while this sentinel leads a failover.
    """

    address: Address
    epoch: int
    is_up: bool
    replaced: Address | None

    @property
    def is_settled(self) -> bool:
        return self.replaced is None


@dataclass(frozen=True, slots=True)
class Service:
    """The name of a primary, and the client of the sentinels that watch it."""

    name: str
    manager: Sentinel


def service_of(client: Redis) -> Service | None:
    """Returns the service of a client from `Sentinel.master_for`, and `None` for any other.

    An application that overrides how the primary is found, as behind NAT, keeps its own way.
    """
    pool = client.connection_pool
    if not isinstance(pool, SentinelConnectionPool):
        return None
    settings = vars(pool)  # redis-py leaves these attributes untyped
    service = Service(settings["service_name"], settings["sentinel_manager"])
    finders = (
        getattr(pool, "get_master_address", None),
        getattr(service.manager, "discover_master", None),
    )
    is_stock = all(finder.__module__ == Sentinel.__module__ for finder in finders)
    return service if is_stock and settings["is_master"] else None


class Sentinels(Primaries):
    """Connects to the primary of the latest failover, and cuts the connections to any other.

    While no sentinel answers, open connections stay in use, and no new one is made.
    """

    def __init__(self, client: Redis, service: Service, background: Background) -> None:
        self._client = client
        self._service = service
        self._background = background
        # The latest report or error of each sentinel, or `None` before its first.
        self._answers: dict[_Contact, _Report | Exception | None] = {}
        self._answered = asyncio.Event()
        self._outdated_at = math.inf
        self._grace_ends_at = math.inf
        self._switch_began_at: float | None = None
        self._routes: WeakSet[_RouteToPrimary] = WeakSet()

    def route_to(self, node: str) -> Route:
        """Returns a route that is cut when the sentinels report another primary."""
        if not self._answers:
            for sentinel in self._service.manager.sentinels:
                contact = _Contact(sentinel, self._service)
                self._answers[contact] = None
                _ = self._background(self._keep_asking(contact), "durable-redis sentinel")
        # The cast holds because a Sentinel pool makes connections of this class.
        made = cast("SentinelManagedConnection", connection_like(self._client))
        route = _RouteToPrimary(made, self._find_primary)
        self._routes.add(route)
        return route

    async def node_of(self, key: bytes) -> str:
        """Waits for a fresh report if the last is outdated, and then for any failover to end.

        Reports become outdated when the event loop has been blocked.
        """
        if self._is_outdated():
            await self._wait_until(lambda: not self._is_outdated(), _GRACE)
            if self._is_outdated():  # no sentinel answers, so later calls need not wait
                self._outdated_at = math.inf
        if (seconds := self._time_left_for_switch()) > 0:
            await self._wait_until(lambda: self._switch_began_at is None, seconds)
        return ONLY_NODE

    async def aclose(self) -> None:
        """Closes the connections to the sentinels."""
        for contact in self._answers:
            await contact.aclose()

    async def find_silent(self) -> list[str]:
        """Returns the addresses of the sentinels that do not report the primary."""
        await self._wait_until(self._have_all_answered, _FIRST_ANSWER)
        return [
            contact.address
            for contact, answer in self._answers.items()
            if not isinstance(answer, _Report)
        ]

    async def _keep_asking(self, contact: _Contact) -> None:
        while True:
            try:
                self._answers[contact] = await contact.ask()
            except Exception as error:  # raised later, to callers that need a connection
                self._answers[contact] = error
            else:
                self._outdated_at = time.monotonic() + _OUTDATED
                self._leave_former_primary()
            self._note_switch()
            self._answered.set()
            self._answered.clear()
            is_awaited = self._time_left_for_switch() > 0
            await contact.wait_for_failover(_INTERVAL_IN_SWITCH if is_awaited else _INTERVAL)

    def _note_switch(self) -> None:
        """Notes whether a sentinel is replacing the server to which calls would go."""
        latest = self._latest()
        if latest is None or all(one.replaced != latest.address for one in self._reports()):
            self._switch_began_at = None
        elif self._switch_began_at is None:
            self._switch_began_at = time.monotonic()

    def _time_left_for_switch(self) -> float:
        if self._switch_began_at is None:
            return 0.0
        return self._switch_began_at + _LONGEST_SWITCH - time.monotonic()

    def _leave_former_primary(self) -> None:
        latest = self._latest()
        for route in list(self._routes):
            if latest is not None and route.address not in (None, latest.address):
                route.cut()

    def _latest(self) -> _Report | None:
        """Returns the report with the highest epoch.

        A sentinel that was stopped or cut off may still report the primary of an older epoch.
        """
        reports = self._reports()
        return max(reports, key=lambda one: (one.epoch, one.is_up, one.is_settled), default=None)

    def _reports(self) -> list[_Report]:
        return [answer for answer in self._answers.values() if isinstance(answer, _Report)]

    def _is_outdated(self) -> bool:
        return time.monotonic() > self._outdated_at

    def _have_all_answered(self) -> bool:
        return None not in self._answers.values()

    async def _wait_until(self, is_true: Callable[[], bool], seconds: float | None) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                while not is_true():
                    await self._answered.wait()

    async def _find_primary(self) -> Address:
        """Returns the primary's address. The caller's connect timeout limits the wait."""
        await self._wait_until(lambda: bool(self._latest()) or self._have_all_answered(), None)
        # All connections share one grace period, because their own timeout may be shorter.
        now = time.monotonic()
        self._grace_ends_at = min(self._grace_ends_at, now + _GRACE)
        await self._wait_until(self._have_all_answered, self._grace_ends_at - now)
        latest = self._latest()
        if latest is None:
            raise self._explain_no_report()
        if not latest.is_up:
            raise MasterNotFoundError(
                f"the sentinels report that the primary of {self._service.name!r} is down, and "
                "have not promoted a replica yet"
            )
        return latest.address

    def _explain_no_report(self) -> Exception:
        name = self._service.name
        errors = list(self._answers.values())
        if all(isinstance(error, AuthenticationError) for error in errors):
            return AuthenticationError(
                f"the sentinels refuse the credentials ({errors[0]}): put theirs into the URL "
                "as ?sentinel_password= and sentinel_username="
            )
        for error in errors:
            if isinstance(error, (AuthenticationError, MasterNotFoundError, ResponseError)):
                return MasterNotFoundError(f"No master found for {name!r}: {error}")
        return MasterNotFoundError(
            f"no sentinel answers for {name!r} ({errors[0]}). If they accept only TLS, add "
            "?sentinel_ssl=true to the URL"
        )


class _RouteToPrimary(Route):
    """Leads to the server that is the primary at the moment of connecting."""

    def __init__(
        self, made: SentinelManagedConnection, find: Callable[[], Awaitable[Address]]
    ) -> None:
        super().__init__(made)
        self._managed = made
        self._find = find
        self.address: Address | None = None

    async def connect(self) -> None:
        self.address = await self._find()
        await self._managed.connect_to(self.address)  # type: ignore[no-untyped-call] # pyright: ignore[reportUnknownMemberType]


class _Contact:
    """Asks one sentinel about a service, and listens for its failovers."""

    def __init__(self, sentinel: Redis, service: Service) -> None:
        # Created only once, because creating a connection loads the certificates.
        self._made = connection_like(sentinel)
        self._made_to_listen = connection_like(sentinel)
        settings = cast(
            "Mapping[str, object]", sentinel.connection_pool.connection_kwargs
        )  # redis-py leaves this untyped
        self.address = f"{settings.get('host')}:{settings.get('port')}"
        self._service = service
        self._connection: SharedConnection | None = None
        self._subscription: Subscription | None = None
        self._failover_began = asyncio.Event()
        self._may_only_list = False

    async def ask(self) -> _Report:
        manager = self._service.manager
        self._failover_began.clear()
        state, (host, port) = await self._read_state()
        await self._listen()
        if int(state[b"num-other-sentinels"]) < manager.min_other_sentinels:
            raise MasterNotFoundError("the sentinel knows fewer others than min_other_sentinels")
        flags = set(state[b"flags"].split(b","))
        # The sentinel that leads a failover describes the old primary until all replicas follow.
        described = self._address_of(state[b"ip"], state[b"port"])
        is_promoted = (host, port) != (state[b"ip"], state[b"port"])
        return _Report(
            address=self._address_of(host, port),
            epoch=int(state.get(b"config-epoch", 0)),
            is_up=is_promoted or flags.isdisjoint({b"s_down", b"o_down"}),
            replaced=described if b"failover_in_progress" in flags else None,
        )

    async def wait_for_failover(self, seconds: float) -> None:
        """Waits at most `seconds` for the sentinel to announce a failover."""
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._failover_began.wait()

    async def _listen(self) -> None:
        if self._subscription is None or self._subscription.has_ended:
            await self._stop_listening()
            route = Route(self._made_to_listen)
            self._subscription = Subscription(route, "+try-failover", self._failover_began.set)

    async def _stop_listening(self) -> None:
        if self._subscription is not None:
            await self._subscription.aclose()

    def _address_of(self, host: bytes, port: bytes) -> Address:
        return getattr(self._service.manager, "_force_master_ip", None) or host.decode(), int(port)

    async def _read_state(self) -> tuple[Mapping[bytes, bytes], Sequence[bytes]]:
        """Returns the fields that describe the service, and the host and port to write to."""
        name = self._service.name
        if not self._may_only_list:
            try:
                # Asked in this order, the address is never older than the epoch.
                state = _fields(await self._send("MASTER", name))
                address = await self._send("GET-MASTER-ADDR-BY-NAME", name)
                return state, cast("Sequence[bytes]", address)  # the reply is a host and a port
            # An ACL that was written for redis-py may allow only SENTINEL MASTERS.
            except NoPermissionError:
                self._may_only_list = True
        services = cast("Sequence[Reply]", await self._send("MASTERS"))  # the reply is a list
        for state in map(_fields, services):
            if state[b"name"] == name.encode():
                return state, (state[b"ip"], state[b"port"])
        raise MasterNotFoundError("the sentinel watches no primary of that name")

    async def _send(self, *command: str) -> Reply:
        if self._connection is None or self._connection.has_ended:
            await self.aclose()
            self._connection = SharedConnection(Route(self._made))
        return await self._connection.send(packed("SENTINEL", *command))

    async def aclose(self) -> None:
        # The subscription is closed too: it only listens, so it would not notice that the machine
        # is lost.
        await self._stop_listening()
        if self._connection is not None:
            await self._connection.aclose()


def _fields(reply: Reply) -> dict[bytes, bytes]:
    pairs = cast("Sequence[bytes]", flat(reply))  # a sentinel sends numbers as text too
    return dict(zip(pairs[::2], pairs[1::2], strict=True))
