"""The wakeups of workflows in Postgres."""

from datetime import datetime, timedelta

from durable_core.backend.names import checked_queue
from durable_core.contract import Delivery, Description, Scheduler
from durable_core.keys import (
    check_ahead,
    check_count,
    check_duration,
    check_moment,
    check_wait,
    check_workflow,
    receipt_number,
)
from durable_postgres import _sql
from durable_postgres._coding import instant, number, span, text
from durable_postgres._connection import Connections
from durable_postgres._consumers import Consumers, PollResult, seconds_until
from durable_postgres._describe import describe
from durable_postgres._driver import Configure, Pool
from durable_postgres._notifications import Notifier
from durable_postgres._risks import refuse_unopened
from durable_postgres._tasks import close_all
from durable_postgres._wakeups import Wakeups

LEASE = timedelta(seconds=60)
_NOW = timedelta(0)


class PostgresScheduler:
    """A `Scheduler`: the clauses of `durable_core.contract.Scheduler` hold.

    A wakeup made in this process is seen immediately. One made elsewhere is seen when its NOTIFY
    arrives, or else at the next poll; `describe()` states the interval. For `configure` see
    `PostgresCheckpointer`. Every method may raise `psycopg.Error`.

    Attributes:
        pool: The pool that it was given.
        schema: The schema that it was given.
    """

    def __init__(
        self,
        pool: Pool,
        *,
        schema: str | None = None,
        queue: str = "default",
        lease: timedelta = LEASE,
        configure: Configure | None = None,
    ) -> None:
        queue = checked_queue(queue)
        check_duration(lease, "lease")
        self.pool: Pool = pool
        self.schema: str | None = schema
        self.queue: str = queue
        self._lease = lease
        connections = Connections(pool, schema, configure, refuse_unopened)
        self.share(connections, Notifier(connections))

    def __repr__(self) -> str:
        return f"PostgresScheduler({self.connections!r}, queue={self.queue!r})"

    def share(self, connections: Connections, bell: Notifier) -> None:
        """Uses the connections and the notifier of a checkpointer on the same pool."""
        self.connections: Connections = connections
        self.bell: Notifier = bell
        self.wakeups: Wakeups = Wakeups(connections, bell)
        self.consumers: Consumers = Consumers(connections, bell, self.queue)

    @property
    def lease(self) -> timedelta:
        """How long a delivery belongs to its worker without a `renew`."""
        return self._lease

    async def now(self, /) -> datetime:
        """Returns the server's clock, UTC. [ANY-CLOCK]"""
        return instant((await self.connections.call(_sql.NOW))[0][0])

    async def make_due(
        self, workflow: str, /, *, revive: bool = False, ahead: timedelta = _NOW
    ) -> None:
        """Lets the workflow run as soon as it can. [SCH-READY-EVENTUALLY] [SCH-READY-COALESCE]"""
        check_workflow(workflow)
        check_ahead(ahead)
        await self.connections.call(_sql.MAKE_DUE, (workflow, self.queue, revive, span(ahead)))
        self.bell.ready(self.queue)

    async def next_delivery(self, wait: timedelta, /) -> Delivery | None:
        """Takes the next wakeup.

        Clauses: [SCH-NEXT-WAIT] [SCH-NEXT-OLDEST] [SCH-NEXT-ONE] [SCH-NEXT-LAPSED] [SCH-NEXT-DEEP]
        """
        return await self.consumers.take(self._poll, self._requeue, check_wait(wait))

    def give_way(self, delay: timedelta, /) -> None:
        """Lets other workers come first, for a while, to the wakeups that become due by time.

        A worker calls this when it leaves a workflow that it cannot run to the others, for `delay`.
        """
        self.consumers.give_way(delay)

    async def _poll(self) -> PollResult[Delivery]:
        (row,) = await self.connections.call(
            _sql.BEGIN, (self.queue, span(self._lease), None, 1, 0, "", False, None, None)
        )
        workflow, receipt, at, attempt, lapses, due, more, *_ = row
        if workflow is None:
            return PollResult(due=seconds_until(due, at), more=bool(more))
        return PollResult(
            Delivery(text(workflow), str(receipt), number(attempt), number(lapses), instant(due))
        )

    async def _requeue(self, delivery: Delivery) -> None:
        """Requeues the delivery of a caller that was cancelled meanwhile."""
        await self.wakeups.answer(
            *self._of(delivery), delay=_NOW, attempt=delivery.attempt, lapses=delivery.lapses
        )

    async def renew(self, delivery: Delivery, /) -> Delivery:
        """Renews the lease of the delivery, which keeps its receipt.

        Clauses: [SCH-RENEW-NAME] [SCH-RENEW-SILENT]
        """
        check_workflow(delivery.workflow)
        params = delivery.workflow, self.queue, receipt_number(delivery), span(self._lease)
        await self.connections.call(_sql.KEEP, params, own=True)
        return delivery

    async def wake_at(
        self, delivery: Delivery, when: datetime, /, *, attempt: int = 1, lapses: int = 0
    ) -> None:
        """Acknowledges the delivery, and sets the next wakeup.

        Clauses: [SCH-WAKE-ANSWERS] [SCH-WAKE-COUNT] [SCH-WAKE-NOT-BEFORE] [SCH-WAKE-NEWER]
        """
        check_count(attempt, lapses)
        at = check_moment(when, "when")
        await self.wakeups.answer(*self._of(delivery), due=at, attempt=attempt, lapses=lapses)

    async def done(self, delivery: Delivery, /) -> None:
        """Acknowledges the delivery, without another wakeup.

        Clauses: [SCH-DONE-ANSWERS] [SCH-DONE-NEWER] [SCH-DONE-STALE] [SCH-DONE-CANCELLED]
        """
        await self.wakeups.answer(*self._of(delivery))

    async def give_up(self, delivery: Delivery, reason: str, /) -> None:
        """Acknowledges the delivery, and marks the workflow as failed permanently.

        Clauses: [SCH-BURY-KEEPS] [SCH-BURY-CANCELLED] [SCH-BURY-STALE]
        """
        await self.wakeups.answer(
            *self._of(delivery), attempt=delivery.attempt, lapses=delivery.lapses, given_up=reason
        )

    def _of(self, delivery: Delivery) -> tuple[str, None, str, int]:
        check_workflow(delivery.workflow)
        return delivery.workflow, None, self.queue, receipt_number(delivery)

    async def given_up(self, workflow: str, /) -> str | None:
        """Returns the reason why the workflow has failed, or `None`."""
        check_workflow(workflow)
        rows = await self.connections.call(_sql.GIVEN_UP, (workflow, self.queue))
        return None if not rows or rows[0][0] is None else text(rows[0][0])

    async def cancel(self, workflow: str, /) -> None:
        """Deletes the workflow's wakeups. [SCH-CANCEL-ALL]"""
        check_workflow(workflow)
        await self.connections.call(_sql.CANCEL, (workflow, self.queue))

    async def describe(self, /) -> Description:
        """Returns the store's current guarantees. [DUR-DESCRIBE]"""
        return await describe(self.connections, self.bell)

    async def aclose(self) -> None:
        """Closes the store's own connections; the pool stays open.

        A `PostgresDurable` does it for its halves.
        """
        await close_all(self.bell.aclose, self.connections.aclose)


_: type[Scheduler] = PostgresScheduler
