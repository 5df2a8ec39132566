"""A store from a URL: one node, a cluster, or the primary that Redis Sentinel reports."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from datetime import timedelta
from urllib.parse import unquote, urlsplit

from redis.asyncio import Redis
from redis.asyncio.cluster import ClusterNode, RedisCluster
from redis.asyncio.connection import parse_url
from redis.asyncio.sentinel import Sentinel

from durable_core.backend.urls import StoreUrl, normalize
from durable_core.errors import Misconfigured
from durable_core.keys import check_url
from durable_redis._coding import RedisCodec
from durable_redis._deprecated import accepts_declared
from durable_redis._server import Client
from durable_redis.durable import Closable, RedisDurable
from durable_redis.scheduler import LEASE, RedisScheduler, RedisStreamScheduler

_SENTINEL_PREFIX = "sentinel_"
_SENTINEL_OPTIONS = ("username", "password", "ssl")
_BOOLEANS = {"true": True, "yes": True, "1": True, "false": False, "no": False, "0": False}


@accepts_declared
def open(
    url: StoreUrl,
    *,
    queue: str = "default",
    lease: timedelta = LEASE,
    codec: RedisCodec | None = None,
    namespace: str = "durable",
    partitions: int | None = None,
    retention: timedelta | None = None,
    replicas: int = 0,
    flushed: bool = False,
    stream: bool = False,
    evictions: bool = False,
) -> RedisDurable:
    """Returns the store at a URL.

    Use it as `async with durable_redis.open("redis://localhost") as store: …`. The URL is one of:

    - `redis://host`, or `rediss://` with TLS: a single node.
    - `redis+cluster://host,host`, or `rediss+cluster://`: some nodes of a cluster. Pass
      `partitions` too.
    - `redis+sentinel://host,host/primary/0`: database 0 of the primary that these sentinels
      report. `rediss+sentinel://` uses TLS for the primary.
    - `unix:///path`: a Unix socket.

    Query parameters go to redis-py. The user and password in a Sentinel URL are the primary's. For
    the sentinels, add `sentinel_username=`, `sentinel_password=` and `sentinel_ssl=true`. Both
    share the `ssl_…` parameters.

    `stream` selects `RedisStreamScheduler`. See `RedisDurable` for the other options.

    Raises: `Misconfigured` for any other URL.
    """
    client, also = client_of(url)
    kind: type[RedisScheduler] = RedisStreamScheduler if stream else RedisScheduler
    durable = RedisDurable(
        client,
        namespace=namespace,
        partitions=partitions,
        queue=queue,
        lease=lease,
        codec=codec,
        retention=retention,
        replicas=replicas,
        flushed=flushed,
        scheduler=kind,
        evictions=evictions,
    )
    durable.owns(client, *also)
    return durable


def client_of(url: StoreUrl) -> tuple[Client, Sequence[Closable]]:
    """Returns a client for a URL, and what else has to be closed with it.

    Raises: `Misconfigured`.
    """
    url = normalize(url)
    try:
        scheme = urlsplit(url).scheme
    except ValueError:  # its text may repeat the password
        raise Misconfigured(
            "the URL cannot be read: percent-encode the password in it, such as %5B for ["
        ) from None
    made = _MAKERS.get(scheme)
    if made is None:
        raise Misconfigured(f"{scheme}:// is not one of {', '.join(sorted(_MAKERS))}")
    check_url(url)
    return made(url)


def _one(url: str) -> tuple[Client, Sequence[Closable]]:
    return Redis.from_url(url), ()  # pyright: ignore[reportUnknownMemberType]


def _cluster(url: str) -> tuple[Client, Sequence[Closable]]:
    parts = urlsplit(url.replace("+cluster", "", 1))
    login, at, hosts = parts.netloc.rpartition("@")
    first, *others = hosts.split(",")
    # which take the options of the first one
    nodes = [ClusterNode(*_address(host, 6379)) for host in others]
    return RedisCluster.from_url(
        parts._replace(netloc=login + at + first).geturl(), startup_nodes=nodes
    ), ()


def _sentinel(url: str) -> tuple[Client, Sequence[Closable]]:
    parts = urlsplit(url)
    name, _, database = parts.path.strip("/").partition("/")
    login, at, hosts = parts.netloc.rpartition("@")
    if not hosts or not name or (database and not database.isdigit()):
        form = "redis+sentinel://host:port,host:port/primary or …/primary/database"
        # without the password that may be in it
        raise Misconfigured(f"the URL of {hosts or 'no sentinel'} is not {form}")
    scheme = parts.scheme.partition("+")[0]
    options = dict(
        parse_url(
            parts._replace(
                scheme=scheme, netloc=f"{login}{at}primary", path=f"/{database}"
            ).geturl()
        )
    )
    for ours in ("host", "port", "connection_class"):
        options.pop(ours, None)
    has_tls = scheme == "rediss"
    sentinel = Sentinel(
        [_address(host, 26_379) for host in hosts.split(",")],
        sentinel_kwargs=_options_of_sentinels(options),
        **_options_of_primary(options, has_tls=has_tls),  # type: ignore[arg-type]  # pyright: ignore[reportArgumentType]
    )
    client = sentinel.master_for(unquote(name), ssl=has_tls)  # pyright: ignore[reportUnknownMemberType]
    return client, sentinel.sentinels


def _options_of_sentinels(options: Mapping[str, object]) -> dict[str, object]:
    """Returns the options of a URL that are for the sentinels, by redis-py's names.

    They share the `socket_…` options with the primary and, with TLS, the `ssl_…` ones.

    Raises: `Misconfigured`.
    """
    own = {
        name.removeprefix(_SENTINEL_PREFIX): value
        for name, value in options.items()
        if name.startswith(_SENTINEL_PREFIX)
    }
    if unknown := sorted(own.keys() - _SENTINEL_OPTIONS):
        known = ", ".join(_SENTINEL_PREFIX + name for name in _SENTINEL_OPTIONS)
        raise Misconfigured(
            f"the URL's option {_SENTINEL_PREFIX}{unknown[0]} is not one of {known}"
        )
    has_tls = _BOOLEANS.get(str(own.get("ssl", "false")).lower())
    if has_tls is None:
        raise Misconfigured(f"sentinel_ssl must be true or false, not {own['ssl']!r}")
    shared = ("socket_", "ssl_") if has_tls else ("socket_",)
    inherited = {name: value for name, value in options.items() if name.startswith(shared)}
    return {**inherited, **own, "ssl": has_tls}


def _options_of_primary(options: Mapping[str, object], *, has_tls: bool) -> dict[str, object]:
    """Returns the options of a URL that are for the primary."""
    others = (_SENTINEL_PREFIX,) if has_tls else (_SENTINEL_PREFIX, "ssl_")
    return {name: value for name, value in options.items() if not name.startswith(others)}


def _address(host: str, port: int) -> tuple[str, int]:
    parts = urlsplit(f"//{host}")
    return parts.hostname or "", parts.port or port


_MAKERS: dict[str, Callable[[str], tuple[Client, Sequence[Closable]]]] = {
    "redis": _one,
    "rediss": _one,
    "unix": _one,
    "redis+cluster": _cluster,
    "rediss+cluster": _cluster,
    "redis+sentinel": _sentinel,
    "rediss+sentinel": _sentinel,
}
