"""Starts and answers workflows from blocking code, in the application's own transaction."""

from collections.abc import Awaitable, Callable
from typing import NoReturn

from durable_core.contract import Client
from durable_core.simulation import Simulator
from durable_flow._bridge.connection import run_here
from durable_flow._bridge.simulated import call_in_new_loop
from durable_flow._bridge.store_thread import refuse_event_loop
from durable_flow._bridge.writes import BlockingWrites
from durable_flow.workflows._numbered import refusal_in_transaction

__all__ = ["JoinedClient"]


class JoinedClient(BlockingWrites):
    """The client from `BlockingClient.joined`, whose calls are part of your transaction.

    On Postgres each call is a subtransaction, and more than 64 in one transaction slow down the
    server's other sessions, so start many workflows with one `start_many`. Behind PgBouncer, call
    `client.connect()` when each process starts, so that a joined call does not need a second
    connection.
    """

    def __init__(self, client: Client) -> None:
        self._client = client

    def __repr__(self) -> str:
        return f"<blocking {self._client!r}>"

    def start_next(self, /, *_args: object, **_options: object) -> NoReturn:
        """Raises `Misconfigured`: call `BlockingClient.start_next` after the commit."""
        raise refusal_in_transaction()

    def _write[T](self, function: Callable[[Client], Awaitable[T]], /) -> T:
        refuse_event_loop()
        if (simulator := Simulator.of_caller()) is not None:
            simulator.check_store(self._client, repr(self))
            return call_in_new_loop(function, self._client)
        return run_here(function(self._client))
