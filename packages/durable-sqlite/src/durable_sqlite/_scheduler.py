"""The wakeups of workflows in a SQLite file."""

from datetime import datetime, timedelta

from durable_core.backend.microseconds import micros, micros_at
from durable_core.backend.names import checked_queue
from durable_core.contract import Delivery, Description, Scheduler
from durable_core.errors import Misconfigured
from durable_core.keys import (
    check_ahead,
    check_count,
    check_duration,
    check_moment,
    check_wait,
    check_workflow,
    receipt_number,
    storable,
)
from durable_sqlite import _claims, _wakeups
from durable_sqlite._connection import SqliteConnection
from durable_sqlite._transaction import Tx

LEASE = timedelta(seconds=60)


class SqliteScheduler:
    """A `Scheduler`: the clauses of `durable_core.contract.Scheduler` hold.

    A wakeup made in this process is seen immediately, one made in another process after some tens
    of milliseconds. `queue` divides wakeups only. Every method may raise `sqlite3.Error` for a
    problem with the file, and `Misconfigured` once the store is closed.

    Attributes:
        connection: The connection that it was given.
    """

    def __init__(
        self, connection: SqliteConnection, *, queue: str = "default", lease: timedelta = LEASE
    ) -> None:
        if not isinstance(connection, SqliteConnection):  # pyright: ignore[reportUnnecessaryIsInstance]
            raise Misconfigured(
                f"SqliteScheduler takes a SqliteConnection, not {type(connection).__name__}"
            )
        queue = checked_queue(queue)
        check_duration(lease, "lease")
        self.connection: SqliteConnection = connection
        self.queue: str = queue
        self._lease = lease

    def __repr__(self) -> str:
        return f"SqliteScheduler({self.connection!r}, queue={self.queue!r})"

    @property
    def lease(self) -> timedelta:
        """How long a delivery belongs to its worker without a `renew`."""
        return self._lease

    async def now(self, /) -> datetime:
        """Returns the store's clock, UTC: the machine's. [ANY-CLOCK]"""
        return self.connection.now()

    async def make_due(
        self, workflow: str, /, *, revive: bool = False, ahead: timedelta = timedelta(0)
    ) -> None:
        """Lets the workflow run as soon as it can.

        Clauses: [SCH-READY-EVENTUALLY] [SCH-READY-COALESCE] [DUR-ARRIVE-AHEAD]
        """
        check_workflow(workflow)
        check_ahead(ahead)
        # A plain wakeup is written even if its caller is cancelled: it is harmless when late, and a
        # split store has already written the value that it is for. A late `revive` could hit a
        # later run.
        write = self.connection.write_unfenced if revive else self.connection.write
        await write(_wakeups.make_due, workflow, self.queue, revive, micros(ahead))

    async def next_delivery(self, wait: timedelta, /) -> Delivery | None:
        """Takes the next wakeup.

        Clauses: [SCH-NEXT-WAIT] [SCH-NEXT-OLDEST] [SCH-NEXT-ONE] [SCH-NEXT-LAPSED] [SCH-NEXT-DEEP]
        """
        wait = check_wait(wait)
        return await self.connection.wait(
            self._take, self._next_due, None, wait, self._requeue, queue=self.queue
        )

    def _next_due(self, tx: Tx) -> int | None:
        """Returns when the next wakeup may be due."""
        return _wakeups.next_due(tx, self.queue)

    def _take(self, tx: Tx) -> Delivery | None:
        row = _wakeups.due(tx, self.queue)
        if row is None:
            return None
        (receipt,) = _claims.numbers(tx, 1)
        tx.changes.due.add(self.queue)  # wake another consumer, since more may be due
        return _wakeups.take(tx, self.queue, row, receipt, micros(self._lease))

    def _requeue(self, tx: Tx, delivery: Delivery | None) -> None:
        """Requeues the delivery of a caller that was cancelled meanwhile."""
        if delivery is not None:
            receipt = receipt_number(delivery)
            _wakeups.wake_at(
                tx,
                delivery.workflow,
                self.queue,
                receipt,
                tx.now,
                delivery.attempt,
                delivery.lapses,
            )

    async def renew(self, delivery: Delivery, /) -> Delivery:
        """Renews the lease of the delivery, which keeps its receipt.

        Clauses: [SCH-RENEW-NAME] [SCH-RENEW-SILENT]
        """
        check_workflow(delivery.workflow)
        receipt, lease = receipt_number(delivery), micros(self._lease)
        await self.connection.write(_wakeups.renew, delivery.workflow, self.queue, receipt, lease)
        return delivery

    async def wake_at(
        self, delivery: Delivery, when: datetime, /, *, attempt: int = 1, lapses: int = 0
    ) -> None:
        """Acknowledges the delivery, and sets the next wakeup.

        Clauses: [SCH-WAKE-ANSWERS] [SCH-WAKE-COUNT] [SCH-WAKE-NOT-BEFORE] [SCH-WAKE-NEWER]
        """
        check_workflow(delivery.workflow)
        at = micros_at(check_moment(when, "when"))
        check_count(attempt, lapses)
        await self.connection.write(
            _wakeups.wake_at,
            delivery.workflow,
            self.queue,
            receipt_number(delivery),
            at,
            attempt,
            lapses,
        )

    async def done(self, delivery: Delivery, /) -> None:
        """Acknowledges the delivery, without another wakeup.

        Clauses: [SCH-DONE-ANSWERS] [SCH-DONE-NEWER] [SCH-DONE-STALE] [SCH-DONE-CANCELLED]
        """
        check_workflow(delivery.workflow)
        await self.connection.write(
            _wakeups.done, delivery.workflow, self.queue, receipt_number(delivery)
        )

    async def give_up(self, delivery: Delivery, reason: str, /) -> None:
        """Acknowledges the delivery, and marks the workflow as failed permanently.

        Clauses: [SCH-BURY-KEEPS] [SCH-BURY-CANCELLED] [SCH-BURY-STALE]
        """
        check_workflow(delivery.workflow)
        await self.connection.write(
            _wakeups.give_up,
            delivery.workflow,
            self.queue,
            receipt_number(delivery),
            storable(reason),
        )

    async def given_up(self, workflow: str, /) -> str | None:
        """Returns the reason why the workflow has failed, or `None`."""
        check_workflow(workflow)
        return await self.connection.read(_wakeups.given_up, workflow, self.queue)

    async def cancel(self, workflow: str, /) -> None:
        """Deletes the workflow's wakeups. [SCH-CANCEL-ALL]"""
        check_workflow(workflow)
        await self.connection.write_unfenced(_wakeups.cancel, workflow, self.queue)

    async def describe(self, /) -> Description:
        """Returns the store's current guarantees. [DUR-DESCRIBE]"""
        return await self.connection.describe()


_: type[Scheduler] = SqliteScheduler
