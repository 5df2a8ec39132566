"""The half of a store that keeps wakeups."""

from datetime import datetime, timedelta
from typing import (
    Protocol,
)

from durable_core.contract._values import Delivery, Description


class Scheduler(Protocol):
    """The task queue: decides when each workflow may run.

    [SCH-QUEUE-NAMED] Schedulers of different queue names on one datastore MUST NOT see each other.
    """

    @property
    def lease(self) -> timedelta:
        """The lease duration: how long a delivery belongs to the consumer without a `renew`."""
        ...

    async def now(self, /) -> datetime:
        """Returns the time of the store's clock, UTC."""
        ...

    async def make_due(
        self, workflow: str, /, *, revive: bool = False, ahead: timedelta = timedelta(0)
    ) -> None:
        """Lets the workflow run as soon as possible, and `ahead` of others: see DUR-ARRIVE-AHEAD.

        [SCH-READY-EVENTUALLY] Some later `next_delivery` MUST deliver the workflow, also when the
            consumer dies, when a pass is running, and when the server restarts. An earlier due time
            and the count of attempts stay. Only `revive` brings a failed workflow back, with
            attempt one.
        [SCH-READY-COALESCE] Several calls before the wakeup is taken may be merged into one
            delivery. A call after the wakeup was taken MUST lead to another delivery, once the
            running delivery is acknowledged or expires.
        """
        ...

    async def next_delivery(self, wait: timedelta, /) -> Delivery | None:
        """Takes the next wakeup that is due, waiting for one at most `wait`.

        [SCH-NEXT-WAIT] `next_delivery` MUST return early when something is due, and `None` when
            `wait` is over. The method polls the store at most `wait` / poll interval times.
        [SCH-NEXT-OLDEST] The workflow due longest MUST go first, roughly: of 1,000 workflows made
            due one after the other, none is taken more than 256 positions late.
        [SCH-NEXT-ONE] A delivery that was taken MUST NOT go to another consumer until the lease
            expires without a `renew`, or until the store can prove that the consumer's process has
            died.
        [SCH-NEXT-LAPSED] After the expiry or the proof, the wakeup MUST be redelivered, with
            `attempt` and `lapses` one higher.
        [SCH-NEXT-REPEAT] A take repeated by the store's own client MUST return the same delivery,
            and not count as an expiry.
        [SCH-NEXT-DEEP] A take MUST touch the same amount of data with 100,000 workflows as with
            1,000, whether they sleep, are due, are taken or have finished.
        """
        ...

    async def renew(self, delivery: Delivery, /) -> Delivery:
        """Renews the delivery's lease, and returns the one to use from then on.

        [SCH-RENEW-NAME] The returned delivery MUST be the current delivery. The safe form is a
            receipt that never changes.
        [SCH-RENEW-SILENT] When the delivery was taken over, acknowledged or cancelled, `renew` MUST
            change nothing and return the delivery unchanged.
        """
        ...

    async def wake_at(
        self, delivery: Delivery, when: datetime, /, *, attempt: int = 1, lapses: int = 0
    ) -> None:
        """Acknowledges the delivery and sets the next wakeup.

        [SCH-WAKE-ANSWERS] `wake_at` MUST do both atomically.
        [SCH-WAKE-COUNT] The next delivery MUST carry exactly `attempt` and `lapses` (a lease expiry
            adds one to both).
        [SCH-WAKE-NOT-BEFORE] The wakeup MUST NOT be delivered before `when`, by the store's clock,
            unless something else makes the workflow due.
        [SCH-WAKE-NEWER] A wakeup that arrived since the delivery was taken MUST make the workflow
            due immediately. The counts that were passed stay.
        [SCH-WAKE-CANCELLED] `wake_at` MUST NOT bring back a workflow that was cancelled since the
            delivery was taken.
        [SCH-WAKE-STALE] With a receipt that is no longer current, `wake_at` MUST change nothing.
        """
        ...

    async def done(self, delivery: Delivery, /) -> None:
        """Acknowledges the delivery: there is nothing more to do.

        [SCH-DONE-ANSWERS] The delivery MUST NOT be redelivered.
        [SCH-DONE-NEWER] A wakeup that arrived since the delivery was taken MUST make the workflow
            due immediately, with attempt one.
        [SCH-DONE-STALE] As SCH-WAKE-STALE.

        Reason for SCH-DONE-STALE: A stale worker's acknowledgement changes nothing. Otherwise the
        wakeup would be lost if the current worker died.

        [SCH-DONE-CANCELLED] As SCH-WAKE-CANCELLED.
        """
        ...

    async def give_up(self, delivery: Delivery, reason: str, /) -> None:
        """Acknowledges the delivery and fails the workflow permanently, until revived.

        [SCH-BURY-KEEPS] The workflow MUST NOT be delivered and MUST NOT be lost. `given_up` returns
            the reason, and a wakeup that arrived since waits with the workflow.
        [SCH-BURY-CANCELLED] As SCH-WAKE-CANCELLED.
        [SCH-BURY-STALE] As SCH-WAKE-STALE.
        """
        ...

    async def given_up(self, workflow: str, /) -> str | None:
        """Returns the reason why the workflow has failed, or `None`."""
        ...

    async def cancel(self, workflow: str, /) -> None:
        """Deletes the workflow's wakeups.

        [SCH-CANCEL-ALL] Every wakeup MUST be removed: due, sleeping, taken or failed.
        """
        ...

    async def describe(self, /) -> Description:
        """Returns the store's identity and guarantees, as configured: see DUR-DESCRIBE."""
        ...
