"""Run with the code of a release: leaves keys of an entity with timers in every state.

    python -m conformance.compatibility.reminders COMMAND LAYOUT URL

work      runs the keys into these states, and is killed
report    prints what the release reads from the store

The fixtures hold their histories: leave the calls, the state and the messages as they are.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Literal, Never, cast

from conformance.compatibility.contexts import CONTEXT
from conformance.compatibility.layouts import Layout
from conformance.compatibility.workflows import CENTURY, SOON
from conformance.compatibility.writing import Bug, die, run_command
from durable_core import Store
from durable_flow import current_request, entity
from durable_flow.context import carrying, current_step
from durable_flow.runtime import Run, Worker, cancel

DISTANT = "distant"
OVERDUE = "overdue"  # no worker has run since its time. `CONTEXT` has set it
CROSSED = "crossed"  # the same, and "early" has arrived before that time, and "late" after it

# The timers of these are for `LONG_AGO`, and are still listed.
FIRED = "fired"
FAILED = "failed"  # its request has failed after a step, and "late" waits
PUT_OFF = "put-off"  # an operator has skipped such a request

# It is part of the ids of their requests, and `aged` does not move it.
LONG_AGO = datetime(1999, 12, 31, tzinfo=UTC)

_MOMENT = timedelta(seconds=5)


@dataclass
class Reminder:
    """The state, and the message that replaces it."""

    due: datetime | None = None

    def timers(self) -> Iterator[tuple[datetime | None, str]]:
        """Lists its timer, also after that has fired."""
        yield self.due, "ring"


@dataclass(frozen=True)
class Ring:
    """What the request of a timer has seen."""

    arrived_at: datetime
    idempotency_key: str
    context: dict[str, object]


class Clocks:
    """The entity.

    Attributes:
        handled: The texts that each key has handled.
        rings: The last timer of each key.
        broken: The keys whose timers fail.
    """

    def __init__(self) -> None:
        self.handled: dict[str, list[str]] = defaultdict(list)
        self.rings: dict[str, Ring] = {}
        self.broken: set[str] = set()

        @entity(timers=Reminder.timers)
        async def reminder(
            run: Run[Never], message: Reminder | Literal["ring", "early", "late"], state: Reminder
        ) -> None:
            request = current_request(run)
            if isinstance(message, Reminder):
                state.due = message.due
                return
            if message == "ring":
                context = await run.step("context", _read_context)
                key = run.idempotency_key("bell")
                await run.step("bell", _echo, key)
                if request.key in self.broken:
                    raise Bug
                self.rings[request.key] = Ring(request.arrived_at, key, context)
            self.handled[request.key].append(message)

        self.reminder = reminder

    async def settle(self, store: Store) -> None:
        """Runs what is due."""
        await Worker(store, name="worker").settle([self.reminder])

    async def timer_request(self, store: Store, key: str) -> str:
        """Returns the id of the only request that a key has had for a timer."""
        (listed,) = await store.workflows(prefix=f"{self.reminder.id(key)}/timer@")
        return listed.workflow


async def _read_context() -> dict[str, object]:
    step = current_step()
    assert step is not None
    return dict(step.context)


async def _echo(text: str) -> str:
    return text


async def _leave_old_timers(store: Store, clocks: Clocks) -> None:
    clocks.broken = {FAILED, PUT_OFF}
    for key in FIRED, FAILED, PUT_OFF:
        await clocks.reminder.send(store, key, Reminder(LONG_AGO), once="set")
    await clocks.settle(store)
    await clocks.reminder.send(store, FAILED, "late", once="late")
    await cancel(store, await clocks.timer_request(store, PUT_OFF), give_up="durable:request")
    await clocks.settle(store)


async def _leave_pending_timers(store: Store, clocks: Clocks) -> None:
    reminder = clocks.reminder
    now = await store.scheduler.now()
    await reminder.send(store, DISTANT, Reminder(now + CENTURY), once="set")
    with carrying(lambda: CONTEXT):
        await reminder.send(store, OVERDUE, Reminder(now + SOON), once="set")
    await reminder.send(store, CROSSED, Reminder(now + _MOMENT), once="set")
    await clocks.settle(store)

    await reminder.send(store, CROSSED, "early", once="early")
    assert await store.scheduler.now() < now + _MOMENT, "the machine is too busy: try again"
    await asyncio.sleep(_MOMENT.total_seconds())
    await reminder.send(store, CROSSED, "late", once="late")


async def work(layout: Layout, url: str) -> None:
    """Runs the keys into their states, and kills this process."""
    clocks = Clocks()
    async with layout.open(url) as opened:
        store = cast("Store", opened)  # each layout with a URL has a catalog
        await _leave_old_timers(store, clocks)
        await _leave_pending_timers(store, clocks)
        die()


if __name__ == "__main__":
    run_command(work, None)
