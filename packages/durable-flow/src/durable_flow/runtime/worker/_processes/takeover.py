"""`--takeover-after`: resumes the workflows of a dead process before their leases expire.

Each process tells the supervisor which turns it holds. The supervisor has no store, so it gives the
turns of a dead process to a living one, which ends them as an expired lease would.

[RUN-COMMAND-TAKEOVER] The workflows of a dead process resume when `--takeover-after` has passed,
    and on Linux only once no subprocess of an ended process is left. Each counts as having lost
    its worker. A workflow that is lost twice in a row waits for its lease.

Reason for RUN-COMMAND-TAKEOVER: A request of the dead process may still run elsewhere, and only the
user knows for how long. The second loss waits, because the workflow may be what kills the process.
"""

import asyncio
from datetime import datetime, timedelta
from typing import Never

from durable_core.contract import Delivery, Pass
from durable_core.errors import Misconfigured
from durable_flow.runtime.events import Event, PassBegan, PassEnded, log
from durable_flow.runtime.worker import Worker
from durable_flow.runtime.worker._controls import delivery_of, views_of
from durable_flow.runtime.worker._processes.messages import Channel, Held, Released

_LEFT_OF_LEASE = 2 / 3  # the part of a lease that is left just before a heartbeat renews it


def check_delay(delay: float, lease: timedelta) -> None:
    """Refuses a `--takeover-after` that the expiry of a lease would cut short."""
    certain = lease.total_seconds() * _LEFT_OF_LEASE
    if delay > certain:
        raise Misconfigured(
            f"--takeover-after {delay:g}s delays no lease, and one may expire {certain:g} s after "
            "a death: to wait longer, raise the store's lease, as with "
            f"--option lease={2 * delay:g}s"
        )


class Takeover:
    """In a worker process: reports its turns, and ends those that the supervisor sends."""

    def __init__(self, worker: Worker[Never], channel: Channel) -> None:
        self._worker = worker
        self._channel = channel
        self._views = views_of(worker.durable, worker.queues)
        self._lease = worker.durable.scheduler.lease.total_seconds()
        self._tasks: set[asyncio.Task[None]] = set()

    def observe(self, event: Event) -> None:
        """Tells the supervisor of each turn's start and end.

        The start is reported before the workflow function runs, which might kill the process.
        """
        if isinstance(event, PassBegan) and not event.lapses:
            taken = delivery_of(self._worker, event.workflow, event.token)
            # An entity's request that ran inside its key's workflow has no turn, and has ended.
            if taken is None:
                return
            due = taken.due.isoformat()
            turn = Held(event.workflow, event.token, taken.receipt, taken.attempt, due, self._lease)
            self._channel.send(turn)
        elif isinstance(event, PassEnded):
            self._channel.send(Released(event.workflow, event.token))

    def end(self, turn: Held) -> None:
        """Ends the turn of a dead process, in the background."""
        task = asyncio.create_task(self._end(turn))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _end(self, turn: Held) -> None:
        """Releases a dead process's claim, and makes its workflow due as after a lease expiry.

        Changes nothing if the turn has ended. [CKP-RELEASE-FREE] [SCH-WAKE-STALE]
        """
        store = self._worker.durable
        # Keep the original due time, or the workflow would queue up behind a backlog.
        due = datetime.fromisoformat(turn.due)
        delivery = Delivery(turn.workflow, turn.receipt, turn.attempt, 0, due)
        try:
            async with asyncio.timeout(turn.lease):
                await store.checkpointer.release(Pass(turn.workflow, turn.token, due))
                # Try each queue: all but the turn's own ignore the receipt.
                for view in self._views:
                    await view.scheduler.wake_at(delivery, due, attempt=turn.attempt + 1, lapses=1)
        except Exception as error:
            log.warning("%s resumes only when its lease expires: %r", turn.workflow, error)
        self._channel.send(Released(turn.workflow, turn.token))
