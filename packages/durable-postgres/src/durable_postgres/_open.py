"""A store from a URL, with a pool of its own."""

from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from datetime import timedelta
from typing import cast

import psycopg

from durable_core.backend.settings import check_switch, whole_number
from durable_core.backend.urls import StoreUrl
from durable_core.contract import CheckpointCodec
from durable_core.errors import Misconfigured
from durable_postgres._addresses import StoreConnection
from durable_postgres._durable import PostgresDurable
from durable_postgres._layout import LayoutName
from durable_postgres._pool import WarmPool
from durable_postgres._scheduler import LEASE
from durable_postgres._url_checks import ENCODE, Parts, check_is_readable
from durable_postgres._urls import for_libpq, take_parameter


def _choose_layout(in_url: str | None, option: LayoutName | None) -> LayoutName | None:
    if in_url is None:
        return option
    if option not in (None, in_url):
        raise Misconfigured(f"the URL has layout={in_url}, and the option says {option!r}")
    return cast("LayoutName", in_url)  # the store's constructor validates the name


def _choose_single_node(in_url: str | None, option: bool) -> bool:
    if in_url not in (None, "true", "false"):
        raise Misconfigured(f"single_node in the URL must be true or false, and is {in_url!r}")
    check_switch("single_node", option)
    if option and in_url == "false":
        raise Misconfigured("the URL has single_node=false, and the option says True: keep one")
    return option or in_url == "true"


async def _check_password_is_whole(url: str) -> None:
    """Connects once if a URL's password is ambiguous, as in `…:a@b/c@d`, and hides any error.

    The driver's error could show a part of the password as a host or a database. If the connection
    succeeds, libpq has split the URL correctly, and later errors are safe to show.

    Raises: `psycopg.OperationalError`.
    """
    parts = Parts.of(url)
    if parts is not None and parts.may_end_early and not await _connects(url):
        raise psycopg.OperationalError(
            "the connection failed, and the cause is not shown, because the URL has an @ after its "
            f"host, so that the cause may repeat a part of the password. Write that @ as %40, and "
            f"{ENCODE}"
        )


async def _connects(url: str) -> bool:
    try:
        connection = await StoreConnection.connect(url)
    except psycopg.Error, OSError, ValueError:
        return False
    await connection.close()
    return True


async def make_pool(url: str, connections: int) -> WarmPool:
    """Returns a pool that is yet to be opened, for a URL as libpq takes it."""
    check_is_readable(url)
    await _check_password_is_whole(url)

    async def note_connection(_: object) -> None:
        pool.has_connected.set()

    pool = WarmPool(
        url,
        connection_class=StoreConnection,
        min_size=1,
        max_size=connections,
        open=False,
        kwargs={"autocommit": True},
        configure=note_connection,
        reconnect_timeout=2.0,
    )
    return pool


@asynccontextmanager
async def open(
    url: StoreUrl,
    *,
    schema: str | None = None,
    queue: str = "default",
    lease: timedelta = LEASE,
    codec: CheckpointCodec[str] | None = None,
    create: bool = True,
    connections: int = 8,
    retention: timedelta | None = None,
    layout: LayoutName | None = None,
    single_node: bool = False,
) -> AsyncGenerator[PostgresDurable]:
    """Opens the store at a URL, with a pool of its own.

    Use it as `async with durable_postgres.open("postgresql://…") as store: …`. The URL may be
    SQLAlchemy's, for any driver, or a `PostgresDsn`. Percent-encode its password. A parameter that
    libpq does not know, such as Prisma's `pgbouncer=true`, is refused with its name.

    To follow a failover, name each server, as in
    `postgresql://one,two/shop?target_session_attrs=read-write`. A host that does not answer then
    delays a connection by a second. Opening gives each host 10 seconds: for a server that takes
    longer to wake, add `connect_timeout=30` to the URL.

    `connections` is the size of the pool; `create=False` verifies the schema and issues no DDL.
    `retention` is how long a finished workflow is kept: indefinitely by default.

    `layout="citus"` creates the schema with its tables distributed by workflow. There,
    `single_node=True` refuses every transactional step, and every transaction with a `joined` call,
    that would need a two-phase commit. The URL may end in `?layout=citus&single_node=true` instead.

    An application that has a pool passes it to `PostgresDurable.on(pool)` instead.
    """
    connections = whole_number("connections", connections, least=1)
    url, layout_in_url = take_parameter(for_libpq(url), "layout")
    url, single_node_in_url = take_parameter(url, "single_node")
    layout = _choose_layout(layout_in_url, layout)
    single_node = _choose_single_node(single_node_in_url, single_node)
    pool = await make_pool(url, connections)
    async with (
        pool,
        PostgresDurable.on(
            pool,
            schema=schema,
            queue=queue,
            lease=lease,
            codec=codec,
            create=create,
            retention=retention,
            layout=layout,
            single_node=single_node,
        ) as durable,
    ):
        yield durable
