"""Passes a cancellation on to the children while a step keeps the pass from suspending.

    await asyncio.gather(run.child("room", ...), run.step("guide", guide))  # takes minutes

Otherwise the child would confirm the booking long after `cancel`. Tests: `test_cancel_relay.py`.

[RUN-CANCEL-RELAY] A workflow waiting for a child cancels its children within about a second of the
    workflow's cancellation or deadline, whatever steps are running. The same holds for revived
    children, and in a pass that begins with the cancellation. If a step still runs ten seconds
    later, the worker warns once: the step may need the work of a child, which a shield would keep
    running. From then on `give_up` stops the step's running attempt as if the step were
    cancellable, unless the step has `at_most_once`.
"""

import asyncio
from asyncio.tasks import sleep
from collections.abc import Mapping
from contextlib import suppress
from contextvars import Context
from typing import Protocol

from durable_core import keys
from durable_core.contract import Durable
from durable_core.engines.failures import log
from durable_core.errors import Fenced
from durable_flow.runtime._engine.cancellation.arrival import spare_children
from durable_flow.runtime._engine.cancellation.cleanups import Cleanups
from durable_flow.runtime._engine.cancellation.shields import Shields
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.suspension import Call, Calls
from durable_flow.runtime._operations.family import cancel_children_of
from durable_flow.runtime.history._cancellation import cancel_reason, give_up_command
from durable_flow.runtime.history._children import noted_children, starting_call

# The seconds before the relay acts. Most passes suspend sooner, and then cancel their children
# themselves.
_PAUSE = 0.25
_PATIENCE = 10.0  # seconds for which a step may keep running before the warning
_POLL = 2.0  # seconds between two checks for `cancel(give_up=)`


class Stoppable(Protocol):
    """A running attempt of a step."""

    def stop(self) -> None:
        """Cancels the step function."""


class Relay:
    """Cancels the children of one pass, in a separate task.

    Attributes:
        cancelled: The names of the calls whose children the relay has cancelled.
    """

    def __init__(
        self,
        calls: Calls,
        records: Records,
        cleanups: Cleanups,
        shields: Shields,
        context: Context,
    ) -> None:
        self._cleanups = cleanups
        self._calls = calls
        self._records = records
        self._shields = shields
        self._attempts: Mapping[str, Stoppable] = {}  # the running ones, by the keys of the steps
        self._context = context
        self._task: asyncio.Task[None] | None = None
        # For each step that `give_up` has stopped, the value of `task.cancelling()` just before.
        self._stopped: dict[str, int] = {}
        self.cancelled: set[str] = set()

    def begin(self, durable: Durable | None, attempts: Mapping[str, Stoppable]) -> None:
        """Starts the background task, unless it is running or the workflow can have no children."""
        if durable is not None and self._task is None and self._records.may_have_children:
            self._attempts = attempts
            self._task = asyncio.Task(self._run(durable), context=self._context)

    def stop(self) -> list[asyncio.Task[None]]:
        """Cancels and returns the task, if any."""
        task, self._task = self._task, None
        if task is None:
            return []
        task.cancel()
        return [task]

    async def _run(self, durable: Durable) -> None:
        running: list[str] = []
        while not running and not self._calls.state.is_over:
            await sleep(_PAUSE)
            with suppress(Exception, Fenced):  # the heartbeat reports an outage
                if self._calls.executing_keys and not self._calls.state.is_over:
                    running = await self._cancel_children(durable)
                    if not running:
                        # No child was cancelled. Try again later, when one may no longer be
                        # shielded.
                        await sleep(_PATIENCE)
        steps = set(self._calls.executing_keys)
        await sleep(_PATIENCE)
        if still_running := self._running_among(steps):
            step = min(still_running, key=lambda call: (call.once, call.key))
            command = give_up_command(self._records.workflow, self._cleanups.name_of(step.key))
            log.warning(
                "%s: is cancelled, and so is its child %r, but it still waits for step %r. If that "
                "step needs the child's work, put the child into asyncio.shield, or give the step "
                "cancellable=True%s",
                self._records.workflow,
                running[0],
                step.key,
                "" if step.once else f". To stop it now: {command}",
            )
        while self._running_among(steps):
            with suppress(Exception, Fenced):
                await self._stop_given_up(steps)
            await sleep(_POLL)

    def _running_among(self, steps: set[str]) -> list[Call]:
        return [call for call in self._calls.executing if call.key in steps]

    async def _stop_given_up(self, steps: set[str]) -> None:
        await self._records.refresh()
        self._cleanups.read_given_up()
        for call in self._running_among(steps):
            is_to_stop = self._cleanups.is_given_up(call.key) and not call.once
            if is_to_stop and call.key not in self._stopped:
                self._stopped[call.key] = call.task.cancelling()
                self._attempts[call.key].stop()

    def has_stopped(self, call: Call) -> bool:
        """Returns whether `give_up` has cancelled the attempt of a step, and nothing else has."""
        return self._stopped.get(call.key) == call.task.cancelling()

    async def _cancel_children(self, durable: Durable) -> list[str]:
        """Cancels the children without a shield, and returns the children that have yet to end.

        A child whose start is in flight has no record yet. Such a child is left to the end of the
        pass.
        """
        records = self._records
        shielded = {call.key for call in self._shields.protected_among(self._calls.all_waits())}
        await spare_children(records, shielded | self._shields.spared)
        children = records.children()
        starts = {starting_call(records, child) for child in noted_children(records)}
        spared = shielded | self._shields.spared | self.cancelled | (starts - children.keys())
        reason = cancel_reason(records)
        names = children.keys() - spared
        # Mark the children before the request is sent. It may take effect even if the end of the
        # pass interrupts it.
        self.cancelled |= names
        try:
            with records.crossing():
                are_running = await cancel_children_of(
                    durable,
                    self._records.workflow,
                    records,
                    reason,
                    verify=records.has_former_names,
                    spared=spared,
                    is_final=False,
                )
        except Exception:
            self.cancelled -= names
            raise
        if not are_running:
            return []
        return sorted(name for name in names if f"{keys.ENDED}{children[name]}" not in records)
