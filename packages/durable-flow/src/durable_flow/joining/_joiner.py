"""Makes the clients that write in the application's own transaction."""

import sqlite3
from typing import cast

from durable_core import Store
from durable_core.backend.drivers import name_of_type
from durable_core.contract import Guest, Host, offers
from durable_core.errors import Misconfigured
from durable_core.simulation import Simulator
from durable_flow._bridge.connection import is_async_connection
from durable_flow._bridge.store_thread import StoreThread, refuse_event_loop
from durable_flow.joining import JoinedClient


class Joiner:
    """Implements `BlockingClient.joined`. Only its first call has to run in the store's thread."""

    def __init__(self, thread: StoreThread) -> None:
        self._thread = thread
        # The open store and its `Guest`, in one tuple so that other threads see a matching pair.
        self._last: tuple[Store, Guest] | None = None

    def join(self, connection: object) -> JoinedClient:
        """Implements `BlockingClient.joined`."""
        refuse_event_loop()
        if is_async_connection(connection):
            raise Misconfigured(
                f"a blocking client cannot write on {name_of_type(connection)}, which is async: "
                "write `await start(joined(store, connection), ...)` with the async functions of "
                "durable_flow.runtime"
            )
        return JoinedClient(self._guest().joined(connection))

    def _guest(self) -> Guest:
        """Returns the store's `Guest`, which writes on an application's connection anywhere."""
        if Simulator.of_caller() is not None:
            # The simulated store is no `Guest`, but it has `joined`, which is all that callers use.
            return cast("Guest", self._thread.store)
        try:
            open_store = self._thread.store
        except sqlite3.OperationalError as error:
            error.add_note(
                "The store was first opened inside your transaction, and cannot create its "
                "tables there: call client.connect() when the application starts."
            )
            raise
        if self._last is None or self._last[0] is not open_store:
            self._last = self._thread.call(_with_guest, only_reads=True)
        return self._last[1]


async def _with_guest(store: Store) -> tuple[Store, Guest]:
    if not offers(store, Host):
        raise Misconfigured(
            f"{type(store).__name__} cannot write in a transaction of yours: start the workflow "
            "after your commit"
        )
    return store, await store.guest()
