"""Wakeups in Redis: a sorted set for each queue, scored by when each workflow is due.

A limit: timers fire late after the server's clock was set back, so that clock should be slewed.
"""

from datetime import datetime, timedelta
from typing import ClassVar

from durable_core.backend.microseconds import micros, micros_at
from durable_core.contract import Delivery, Description, Scheduler
from durable_core.keys import (
    check_ahead,
    check_count,
    check_duration,
    check_moment,
    check_wait,
    check_workflow,
    storable,
)
from durable_redis._coding import RedisCoding, moment, number, parts, text
from durable_redis._connection import Argument, Reply
from durable_redis._describe import describe, prepare
from durable_redis._notifications import Listener, Partitions
from durable_redis._risks import RiskCheck
from durable_redis._schema import Layout
from durable_redis._server import Client, Server, nonce
from durable_redis._tasks import close_all
from durable_redis._upgrade import FormatCheck

LEASE = timedelta(seconds=60)


class RedisScheduler:
    """A `Scheduler` that makes each operation in one script.

    The clauses of `durable_core.contract.Scheduler` hold.

    An idle worker waits on a list and does not poll. `queue` divides wakeups only. Every method may
    raise what redis-py raises when the server cannot be reached. A call whose reply was lost is
    retried for ten seconds, and returns the same result. [ANY-REPEAT]
    """

    _has_stream: ClassVar[bool] = False

    def __init__(
        self,
        client: Client,
        *,
        namespace: str = "durable",
        partitions: int | None = None,
        queue: str = "default",
        lease: timedelta = LEASE,
    ) -> None:
        layout = Layout(
            client,
            namespace,
            partitions,
            queue,
            stream=self._has_stream,
        )
        server = Server(client)
        RiskCheck(server, layout).put_before(FormatCheck(server, layout, RedisCoding(None)).run)
        self._set_up(server, layout, lease)

    @classmethod
    def within(cls, server: Server, layout: Layout, lease: timedelta) -> RedisScheduler:
        """Returns the scheduler of a `RedisDurable`, which shares its connections."""
        made = cls.__new__(cls)
        made._set_up(server, layout, lease)
        return made

    def _set_up(self, server: Server, layout: Layout, lease: timedelta) -> None:
        check_duration(lease, "lease")
        self._server, self._layout, self._lease = server, layout, lease
        self.queue: str = layout.queue
        self.bell: Listener = Listener(server, layout, lease)
        self.partitions: Partitions = Partitions(self.bell, layout.partitions)

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self._layout!r})"

    async def prepare(self) -> None:
        """Connects, and refuses a server that cannot keep the contract, or another layout.

        Raises: `Misconfigured`.
        """
        await prepare(self._server, self._layout)

    async def aclose(self) -> None:
        """Stops listening, and ends the calls in flight.

        The client stays open: it is the application's.
        """
        await close_all(self.bell.aclose, self._server.aclose)

    @property
    def lease(self) -> timedelta:
        """How long a delivery belongs to its worker without a `renew`."""
        return self._lease

    async def now(self, /) -> datetime:
        """Returns the store's clock, UTC: the server's. [ANY-CLOCK]"""
        return moment(await self._server.run("now", self._layout.of_partition(0)))

    async def make_due(
        self, workflow: str, /, *, revive: bool = False, ahead: timedelta = timedelta(0)
    ) -> None:
        """Lets the workflow run as soon as it can.

        Clauses: [SCH-READY-EVENTUALLY] [SCH-READY-COALESCE] [DUR-ARRIVE-AHEAD]
        """
        check_ahead(ahead)
        await self._run("make_due", workflow, "1" if revive else "", micros(ahead))

    async def next_delivery(self, wait: timedelta, /) -> Delivery | None:
        """Takes the next wakeup that is due.

        Clauses: [SCH-NEXT-WAIT] [SCH-NEXT-OLDEST] [SCH-NEXT-ONE] [SCH-NEXT-LAPSED]
        """
        seconds = check_wait(wait).total_seconds()
        return await self.partitions.first(self._poll, seconds, None)

    def give_way(self, delay: timedelta, /) -> None:
        """Lets other workers come first, for a while, to the wakeups that become due by time.

        A worker calls this when it leaves a workflow that it cannot run to the others, for `delay`.
        """
        self.partitions.timers.give_way(delay.total_seconds())

    async def _poll(self, partition: int) -> tuple[Delivery | None, float | None]:
        return await self._server.granted(self._take(partition), self._requeue)

    async def _take(self, partition: int) -> tuple[Delivery | None, float | None]:
        receipt, keys = nonce(), self._layout.of_partition(partition)
        again, *taken = parts(
            await self._server.run("next_delivery", keys, receipt, micros(self._lease))
        )
        if not taken:
            return None, seconds_of(again)
        workflow, attempt, lapses, due = taken
        return Delivery(text(workflow), receipt, number(attempt), number(lapses), moment(due)), None

    async def _requeue(self, taken: tuple[Delivery | None, float | None]) -> None:
        delivery, _ = taken
        if delivery is not None:
            await self.wake_at(
                delivery, delivery.due, attempt=delivery.attempt, lapses=delivery.lapses
            )

    async def renew(self, delivery: Delivery, /) -> Delivery:
        """Renews the lease of the delivery, which keeps its receipt.

        Clauses: [SCH-RENEW-NAME] [SCH-RENEW-SILENT]
        """
        await self._run(
            "renew_delivery", delivery.workflow, receipt_of(delivery), micros(self._lease)
        )
        return delivery

    async def wake_at(
        self, delivery: Delivery, when: datetime, /, *, attempt: int = 1, lapses: int = 0
    ) -> None:
        """Acknowledges the delivery, and sets the next wakeup.

        Clauses: [SCH-WAKE-ANSWERS] [SCH-WAKE-COUNT] [SCH-WAKE-NOT-BEFORE] [SCH-WAKE-NEWER]
        """
        at = micros_at(check_moment(when, "when"))
        check_count(attempt, lapses)
        await self._run("wake_at", delivery.workflow, receipt_of(delivery), at, attempt, lapses)

    async def done(self, delivery: Delivery, /) -> None:
        """Acknowledges the delivery, without another wakeup.

        Clauses: [SCH-DONE-ANSWERS] [SCH-DONE-NEWER] [SCH-DONE-STALE] [SCH-DONE-CANCELLED]
        """
        await self._run("done", delivery.workflow, receipt_of(delivery))

    async def give_up(self, delivery: Delivery, reason: str, /) -> None:
        """Acknowledges the delivery, and marks the workflow as failed permanently.

        Clauses: [SCH-BURY-KEEPS] [SCH-BURY-CANCELLED] [SCH-BURY-STALE]
        """
        await self._run("give_up", delivery.workflow, receipt_of(delivery), storable(reason))

    async def given_up(self, workflow: str, /) -> str | None:
        """Returns the reason why the workflow has failed, or `None`."""
        reason = await self._run("given_up", workflow)
        return None if reason is None else text(reason)

    async def cancel(self, workflow: str, /) -> None:
        """Deletes the workflow's wakeups. [SCH-CANCEL-ALL]"""
        await self._run("cancel", workflow)

    async def describe(self, /) -> Description:
        """Returns the store's current guarantees. [DUR-DESCRIBE]"""
        return await describe(self._server, poll=timedelta(seconds=self.bell.block))

    async def _run(self, name: str, workflow: str, *arguments: Argument) -> Reply:
        check_workflow(workflow)
        return await self._server.run(name, self._layout.of(workflow), workflow, *arguments)


class RedisStreamScheduler(RedisScheduler):
    """A `RedisScheduler` that mirrors its queue in a stream, to monitor with stream commands.

    XLEN counts what is due or taken, XPENDING what is taken, by the one consumer of the group
    `durable`. The stream is only a mirror: trimming it loses no workflow.
    """

    _has_stream = True


def receipt_of(delivery: Delivery) -> str:
    """Returns the receipt.

    One that cannot be from this store is replaced by one that is never current. [SCH-DONE-STALE]
    """
    receipt = delivery.receipt
    return receipt if receipt.isascii() and receipt.replace(".", "").isalnum() else "?"


def seconds_of(again: Reply) -> float | None:
    """Returns the seconds until the next poll, or `None` to wait for a notification."""
    return None if again == b"" else number(again) / 1e6


_: type[Scheduler] = RedisScheduler
