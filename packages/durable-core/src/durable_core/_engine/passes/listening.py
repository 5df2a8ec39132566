"""Lets a pass that cannot suspend yet hear what others record for its workflow.

    async def mail():
        async with lock:  # another workflow has it for minutes
            await run.step("mail", send)

    await asyncio.gather(mail(), run.awaiting("paid", bool))  # is answered meanwhile

Test: `test_what_is_sent_ends_its_wait`.

[RUN-SUSPEND-LISTEN] While a pass waits for a branch outside the run, as at a shared lock, it looks
    at the store twice a second. An answer, a signal, a message or the end of a child ends the wait
    for it. A cancellation does not wait for a branch at a shared lock or queue, or in a sleep of
    asyncio, unless recorded calls remain to be replayed.
"""

import asyncio
import contextvars
from collections.abc import Container
from contextlib import suppress
from dataclasses import replace
from typing import Generic

from durable_core import history, keys
from durable_core._engine.replay import Replay
from durable_core._engine.suspension.outside import Outside
from durable_core.contract import E_contra, Wait
from durable_core.errors import Fenced

_POLL = 0.5  # seconds; no store announces a record to the pass that holds the workflow


class Listening(Generic[E_contra]):
    """Polls the store for one pass, and wakes its calls. It is the `Listener` of those calls."""

    def __init__(self, replay: Replay[E_contra]) -> None:
        self._replay = replay
        self._calls = replay.calls
        self._records = replay.records
        self._context = contextvars.copy_context()  # the poll is no branch of the workflow
        self._interval = min(_POLL, replay.records.claim.alive.total_seconds() / 4)
        self._next_poll: float | None = None
        self._heard = len(replay.records)  # how many records there were when calls were last woken
        self.poll: asyncio.Task[None] | None = None

    def still_awaited(self, outside: Outside) -> Outside:
        """Returns the branches outside that a cancellation has to wait for, if there is one.

        In the module's program, `mail` is left out. Otherwise "paid" would not raise `Cancelled`
        until the other workflow has released the lock. Test: `test_a_cancellation_is_delivered`.
        """
        cancellation = self._replay.cancellation
        order = self._replay.order.log
        is_pending = cancellation.is_noticed and not cancellation.is_delivered
        if not is_pending or order.head is not None:
            return outside
        cleanup = self._records.after(keys.CANCELLED) if keys.CANCELLED in self._records else ()
        is_replayed = all(key in cleanup for key in self._replay.unasked)
        if not is_replayed and not order.exists:
            return outside
        # the order has each sleep that a recorded call follows, but not each handover of a lock
        timers = self._calls.lane.timers.pending.values()
        spared = {timer.task for timer in timers if timer.wakes_its_task}
        spared.update(outside.at_shared if is_replayed else ())
        return replace(
            outside,
            tasks=[task for task in outside.tasks if task not in spared],
            at_shared=[task for task in outside.at_shared if task not in spared],
        )

    def listen(self) -> None:
        """Wakes the calls that have news, or else begins a poll if it is time for one."""
        if self.poll is not None and not self.poll.done():
            return
        now = self._calls.lane.true_time()
        if self._heard != len(self._records):
            self._heard = len(self._records)
            self._wake()
        if self._next_poll is None:
            self._next_poll = now + self._interval
        elif now >= self._next_poll:
            self._next_poll = now + self._interval
            self.poll = asyncio.Task(self._look(), context=self._context)

    def stop(self) -> None:
        """Cancels the poll that is in flight."""
        self._next_poll = None
        if self.poll is not None:
            self.poll.cancel()

    async def _look(self) -> None:
        with suppress(Exception, Fenced):  # the heartbeat meets it too
            await self._replay.cancellation.poll()

    def _wake(self) -> None:
        """Ends the waits that have news, in the order in which that was stored."""
        records = self._records
        if self._replay.cancellation.is_noticed and not self._replay.cancellation.is_delivered:
            return
        positions = {key: position for position, key in enumerate(records.since)}
        waits = self._calls.all_waits().items()
        woken = [(call, wait) for call, wait in waits if self._may_have_news(wait, positions)]
        woken.sort(key=lambda one: positions.get(self._record_of(one[1]), len(positions)))
        for call, wait in woken:
            self._replay.order.wakes(call.key, wait, is_overdue=False)
            self._replay.order.move()
            self._calls.dormant.restore(call)
            call.is_woken_early = True
            call.go_on()

    def _may_have_news(self, wait: Wait, new_records: Container[str]) -> bool:
        if wait.kind == "message" or self._record_of(wait) in new_records:
            return True
        return wait.kind == "value" and bool(self._records.signals.of(wait.key))

    def _record_of(self, wait: Wait) -> str:
        """Returns the key of the record that ends a wait, if one does."""
        if wait.kind == "child" and not history.attempt_count(self._records, wait.key):
            return history.child_end_key(self._records, wait.key) or ""
        return wait.key if wait.kind == "value" else ""
