"""Joins a transaction of the application: `joined`."""

from durable_core.contract import Client, Durable, Joiner, offers
from durable_core.errors import Misconfigured
from durable_flow.runtime._operations.simulated import refuse_real_store


def joined[E](durable: Durable[E], connection: object, /) -> Client:
    """Returns a client that writes in your open transaction.

    Your rows and the start of the workflow are then committed together. Make the client's calls the
    last statements before the commit.

    Args:
        durable: The store.
        connection: Your connection to the store's database: a session or connection of SQLAlchemy,
            or a connection of psycopg, psycopg2, asyncpg, sqlite3 or aiosqlite.

    Returns:
        A client for `start`, `start_many`, `answer`, `signal`, `send` and `cancel`.

    Raises:
        Misconfigured: The store cannot join a transaction, as on Redis.

    Example:
        ```python
        async with connection.transaction():
            await connection.execute("INSERT INTO orders (id) VALUES (42)")
            await order.start(joined(store, connection), 42)
        ```
    """
    refuse_real_store(durable)
    if not offers(durable, Joiner):
        name = type(durable).__name__
        raise Misconfigured(
            f"{name} cannot write in a transaction of yours: start the workflow after your commit"
        )
    return durable.joined(connection)
