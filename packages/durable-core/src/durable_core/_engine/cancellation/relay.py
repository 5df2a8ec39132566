"""Passes a cancellation on to the children while a step keeps the pass from suspending.

    await asyncio.gather(run.child("room", ...), run.step("guide", guide))  # takes minutes

Otherwise the child would confirm its booking long after `cancel`. Tests: `test_cancel_relay.py`.

[RUN-CANCEL-RELAY] A workflow that waits for a child cancels its children within about a second of
    its own cancellation or deadline, whatever steps it runs. That includes revived children, and a
    pass that begins with the cancellation. If such a step still runs ten seconds later, the worker
    warns once: the step may need the work of a child, which a shield would keep running.
"""

import asyncio
import contextvars
from contextlib import suppress
from typing import Generic

from durable_core import keys
from durable_core._engine.cancellation.shields import Shields
from durable_core._engine.records import Records
from durable_core._engine.suspension import Calls
from durable_core._log import log
from durable_core._operations.family import cancel_children_of
from durable_core.contract import Durable, E_contra
from durable_core.errors import Fenced

_PAUSE = 0.25  # seconds; most passes have suspended by then, and cancel their children themselves
_PATIENCE = 10.0  # seconds


class Relay(Generic[E_contra]):
    """Cancels the children of one pass, in a task of its own.

    Attributes:
        cancelled: The names of the calls whose children it has cancelled.
    """

    def __init__(
        self, calls: Calls, records: Records[E_contra], shields: Shields[E_contra]
    ) -> None:
        self._calls = calls
        self._records = records
        self._shields = shields
        self._workflow = records.claim.holder.workflow
        self._context = contextvars.copy_context()  # the task is no branch of the workflow
        self._task: asyncio.Task[None] | None = None
        self.cancelled: set[str] = set()

    def begin(self, durable: Durable[E_contra] | None) -> None:
        """Starts the task, for a pass that has noticed a cancellation before the choice."""
        if durable is not None and self._task is None and self._records.may_have_children:
            self._task = asyncio.Task(self._run(durable), context=self._context)

    def stop(self) -> list[asyncio.Task[None]]:
        """Cancels the task, and returns it if there is one."""
        task, self._task = self._task, None
        if task is None:
            return []
        task.cancel()
        return [task]

    async def _run(self, durable: Durable[E_contra]) -> None:
        running: list[str] = []
        while not running and not self._calls.is_over:
            await asyncio.sleep(_PAUSE)
            with suppress(Exception, Fenced):  # the heartbeat reports an outage
                if self._calls.executing_keys and not self._calls.is_over:
                    running = await self._cancel_children(durable)
                    if not running:
                        await asyncio.sleep(_PATIENCE)  # until one has lost its shield
        steps = set(self._calls.executing_keys)
        await asyncio.sleep(_PATIENCE)
        if still_running := steps.intersection(self._calls.executing_keys):
            log.warning(
                "%s: is cancelled, and so is its child %r, but it still waits for step %r. If that "
                "step needs the child's work, put the child into asyncio.shield, or give the step "
                "cancellable=True",
                self._workflow,
                running[0],
                min(still_running),
            )

    async def _cancel_children(self, durable: Durable[E_contra]) -> list[str]:
        """Cancels the children without a shield, and returns those that have yet to end.

        A child whose start is in flight has no record yet. It is left to the end of the pass.
        """
        records = self._records
        shielded = {call.key for call in self._shields.protected_among(self._calls.all_waits())}
        children = records.children()
        starts = {str(records[key]) for key in records if key.startswith(keys.STARTING)}
        spared = shielded | self.cancelled | (starts - children.keys())
        reason = str(records[keys.CANCEL])
        names = children.keys() - spared
        self.cancelled |= names  # first: a request that the end of the pass interrupts may count
        try:
            are_running = await cancel_children_of(
                durable,
                self._workflow,
                records,
                reason,
                verify=records.has_former_names,
                spared=spared,
            )
        except Exception:
            self.cancelled -= names
            raise
        if not are_running:
            return []
        return sorted(name for name in names if f"{keys.ENDED}{children[name]}" not in records)
