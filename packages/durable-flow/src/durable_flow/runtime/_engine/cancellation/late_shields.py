"""Records that a running child was shielded later, or that its saga began to finish.

    shipping = asyncio.create_task(run.child("ship", ...))
    await run.sleep("packing", HOUR)
    await asyncio.shield(shipping)  # then a deploy adds a bug above, and `cancel` comes

A pass that fails at the bug reaches neither the call nor the shield. Without the record it would
cancel the child.
Tests: `test_cancel_unreached_children.py`, `test_cancel_late_shields.py`.

[RUN-CANCEL-LATE-SHIELD] If a running child comes into a shield, or the saga around it calls
    `finish` or `finish_on`, the history shows that before another step or child begins, and before
    the pass ends. A cancelled workflow that does not reach the child's call spares it from then on.
    Beside a `finish` it does so unless that step was refused or given up, and beside a `finish_on`
    only if the signal has come first.
"""

import asyncio
from collections.abc import Collection, Container
from contextlib import suppress
from contextvars import Context
from functools import cached_property

from durable_core import keys
from durable_core.errors import Fenced
from durable_flow.runtime._engine.branches import Branch, branch
from durable_flow.runtime._engine.cancellation.shield_marks import is_in_shield
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.suspension import Call, Calls
from durable_flow.runtime.history._cancellation import IN_SHIELD
from durable_flow.runtime.history._sagas import AT_FINISH, places_at_no_return


class LateShields:
    """Watches the running children that are not recorded as shielded, in case they become so.

    Checking every child whenever the workflow makes progress would take quadratic time. So a check
    is triggered only by a saga, or by a call of `asyncio.shield`, which is detected when it creates
    its future.
    Test: `test_twin_the_end_of_a_child_causes_no_look_at_the_others`.
    """

    def __init__(self, calls: Calls, records: Records) -> None:
        self._calls = calls
        self._records = records
        self._watched: dict[Call, Branch | None] = {}
        self._is_check_due = False
        self._unsaved: dict[str, str | None] = {}  # the records that `save` has yet to write
        self._saving: asyncio.Task[None] | None = None

    @cached_property
    def _writing(self) -> asyncio.Lock:
        return asyncio.Lock()

    def watch(self, child: Call) -> None:
        """Begins to watch the running task's child, until `forget`."""
        if IN_SHIELD + child.key in self._records:
            return
        self._watched[child] = branch.get(None)
        self._calls.lane.call_when_shielding(self.check_soon)
        self._calls.call_before_suspension(self._check)
        # The task may have been shielded while the child was starting, or earlier in a replay.
        self._check_child(child)
        self._save_soon()

    def forget(self, child: Call) -> None:
        """Stops watching a child."""
        self._watched.pop(child, None)

    def check_soon(self) -> None:
        """Schedules a check for newly shielded children, for when the running task has paused."""
        if self._watched and not self._calls.state.is_over:
            self._is_check_due = True
            self._save_soon()

    def _check(self, _waits: object = None) -> None:
        if self._is_check_due:
            self._is_check_due = False
            for child in list(self._watched):
                self._check_child(child)

    def _check_child(self, child: Call) -> None:
        if is_in_shield(child.task, self._watched[child], self._calls):
            self._unsaved[IN_SHIELD + child.key] = None
            self.forget(child)
            return
        sagas = self._calls.sagas
        place = None if sagas is None else sagas.finishing_block(child.task)
        if place is not None and AT_FINISH + child.key not in self._records:
            self._unsaved[AT_FINISH + child.key] = place

    @property
    def is_unsaved(self) -> bool:
        """Whether `save` may have something to write."""
        return self._is_check_due or bool(self._unsaved)

    async def save(self) -> None:
        """Writes a record for each child that has been shielded, or whose saga is finishing."""
        self._check()
        async with self._writing:
            while self._unsaved:
                marker, value = next(iter(self._unsaved.items()))
                await self._records.note(marker, value)
                del self._unsaved[marker]

    def _save_soon(self) -> None:
        """Saves in the background, since a step of another branch may keep the pass busy."""
        if self.is_unsaved and (self._saving is None or self._saving.done()):
            self._saving = asyncio.Task(self._save_quietly(), context=Context())

    async def _save_quietly(self) -> None:
        with suppress(Exception, Fenced):  # the next `save` raises the error again
            while self.is_unsaved:
                await self.save()

    def stop(self) -> asyncio.Task[None] | None:
        """Cancels the task that saves in the background, if any, and returns it."""
        task, self._saving = self._saving, None
        if task is not None:
            task.cancel()
        return task


def unreached_in_shield(
    records: Records, called: Container[str], signals: Collection[str]
) -> list[str]:
    """Returns the calls that this pass has not reached, and whose children must keep running.

    These children are recorded as shielded, or as in a saga at its point of no return.

    `signals` are the waits of `finish_on` whose signals have come before the cancellation.
    """
    children = records.children().items()
    running = [key for key, child in children if f"{keys.ENDED}{child}" not in records]
    unreached = [key for key in running if key not in called]
    places = places_at_no_return(records, signals) if unreached else []
    return [
        key
        for key in unreached
        if IN_SHIELD + key in records
        or (AT_FINISH + key in records and records[AT_FINISH + key] in places)
    ]
