"""A store from a URL."""

from datetime import timedelta

from durable_core.backend.settings import check_expanded
from durable_core.backend.urls import StoreUrl, normalize
from durable_core.errors import Misconfigured
from durable_sqlite._coding import SqliteCodec
from durable_sqlite._connection import BUSY_TIMEOUT, Synchronous
from durable_sqlite._durable import SqliteDurable
from durable_sqlite._scheduler import LEASE


def open(
    url: StoreUrl,
    *,
    queue: str = "default",
    lease: timedelta = LEASE,
    codec: SqliteCodec | None = None,
    synchronous: Synchronous = "FULL",
    busy_timeout: timedelta = BUSY_TIMEOUT,
    create: bool = True,
    retention: timedelta | None = None,
    foreign_keys: bool = False,
) -> SqliteDurable:
    """Returns the store at a URL or a path: see `durable_core.backend.urls.normalize`.

    Use it as `async with durable_sqlite.open("sqlite:///shop.db") as store: …`.

    Three slashes begin a relative path, four an absolute one; special characters are
    percent-encoded. See `SqliteConnection` and `SqliteDurable` for the options. Raises:
    `Misconfigured` for a URL that names no file.
    """
    path = path_of(normalize(url))
    return SqliteDurable.at(
        path,
        queue=queue,
        lease=lease,
        codec=codec,
        synchronous=synchronous,
        busy_timeout=busy_timeout,
        create=create,
        retention=retention,
        foreign_keys=foreign_keys,
    )


def path_of(url: str) -> str:
    """Returns the file of a normalized URL. Raises: `Misconfigured`."""
    from urllib.parse import unquote, urlsplit  # imported lazily: it is slow to load

    try:
        parts = urlsplit(url)
    except ValueError:  # the error's text may repeat a password
        raise Misconfigured(
            "this is not sqlite:///relative/path or sqlite:////absolute/path"
        ) from None
    if parts.scheme != "sqlite" or parts.netloc or parts.query or parts.fragment:
        # Show only the scheme, because a URL of another store may have a password.
        found = f"{parts.scheme}://…" if parts.scheme else "this"
        raise Misconfigured(
            f"{found} is not sqlite:///relative/path or sqlite:////absolute/path, and options are "
            "keywords"
        )
    check_expanded("the path in the URL", parts.path.removeprefix("/"))
    path = unquote(parts.path).removeprefix("/")
    if not path or path == ":memory:":
        raise Misconfigured(
            f"{url!r} names no file: for an in-memory store use "
            "durable_conformance.memory.MemoryDurable"
        )
    return path
