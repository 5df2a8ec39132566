"""Rule 8: a scope stops without a record, once its running steps have ended.

    async with Saga(run):
        await asyncio.gather(pack(run), approve(run), ship(run))  # "ship" fails

The failure has its place in the history, so each replay stops the block there. The running step of
`pack` returns. Then all other calls raise `Stopped`, except in cleanups, and the tasks that are
left without a call are cancelled.

Once the saga's decision is recorded, no call of that block begins, whatever a deploy or a retry has
changed. One without an ending raises `Stopped` when the replay has come to the decision.
"""

import asyncio
from collections.abc import Callable, Iterable
from functools import partial
from itertools import takewhile
from math import inf

from durable_core import keys
from durable_core._kernel.calls import Call, Patch, Timer
from durable_core._kernel.journal import Journal
from durable_core._kernel.loop.branch import Branch
from durable_core._kernel.loop.event_loop import WorkflowLoop
from durable_core._kernel.loop.scopes import Scope, outwards
from durable_core._kernel.loop.sites import Protection
from durable_core._kernel.machine.open_calls import OpenCalls
from durable_core.history._engine_events import WasInterrupted
from durable_core.hooks._scopes import ScopeListener


class Scopes:
    """The scopes of one replay. `open` has them in the order of their entry."""

    def __init__(self, journal: Journal, calls: OpenCalls, loop: WorkflowLoop) -> None:
        self.open: list[Scope] = []
        self.listener: ScopeListener | None = None
        self._journal = journal
        self._calls = calls
        self._loop = loop
        self._swept: set[asyncio.Task[object]] = set()

    def is_stopped(self, call: Call) -> bool:
        """Returns whether a call has to raise `Stopped`, unless its ending is recorded."""
        return any(call.key in one.stopped or _stops(one, call) for one in self._around(call))

    def is_halted(self, call: Call) -> bool:
        """Returns whether nothing may be done for a call. A lone wait may still be found over."""
        if call.scope is None or self._has_ending(call):
            return False
        return any(one.decision or _stops(one, call) for one in self._around(call))

    def _has_ending(self, call: Call) -> bool:
        """One that follows the decision is of a later call, which has taken the stopped name."""
        placed = self._journal.ending_of(call)
        decisions = (self._position_of_decision(scope) for scope in self._around(call))
        return placed is not None and placed.position < min(decisions, default=inf)

    def _position_of_decision(self, scope: Scope) -> float:
        return self._journal.positions.get(scope.decision or "", inf)

    def _around(self, call: Call) -> Iterable[Scope]:
        """An `at_most_once` step that has begun says what is known of it."""
        if call.scope is None or isinstance(call.work, Timer | Patch):
            return ()
        if keys.START + call.key in self._journal.records:
            return ()
        return takewhile(lambda scope: not scope.is_spared, outwards(call.scope))

    def next_stop(self, reached: float = -1) -> Callable[[], object] | None:
        """Returns what moves on a scope that is stopping, or whose decision precedes a position."""
        for scope in reversed(self.open):
            is_decided = self._position_of_decision(scope) < reached
            if (scope.is_stopping or is_decided) and (move := self._move(scope, is_decided)):
                return move
        return None

    def _move(self, scope: Scope, is_decided: bool) -> Callable[[], object] | None:
        inside = [call for call in self._calls if scope in outwards(call.scope)]
        due = [
            call
            for call in inside
            if scope in self._around(call) and (is_decided or _stops(scope, call))
        ]
        if any(call in self._journal.at_work or self._has_ending(call) for call in due):
            return None
        if due:
            return partial(self._stop, due)
        if not scope.is_stopping or any(
            not call.is_timer or not _stops(scope, call) for call in inside
        ):
            return None
        tasks = [
            task
            for task, branch in self._loop.branches.items()
            if task is scope.owner or scope in outwards(branch.scope)
        ]
        if left := [task for task in tasks if task not in self._swept]:
            return partial(self._sweep, left)
        if tasks or scope.drained is None or scope.drained.done():
            return None
        return partial(scope.drained.set_result, None)

    def _stop(self, calls: Iterable[Call]) -> None:
        for call in calls:
            self._calls.remove(call)
            call.is_stopped = True
            if call.future is not None and not call.future.done():
                call.future.set_result(WasInterrupted(call.name))

    def _sweep(self, tasks: list[asyncio.Task[object]]) -> None:
        self._swept.update(tasks)
        for task in tasks:
            task.cancel()

    def note_end(self, branch: Branch) -> None:
        for scope in outwards(branch.scope):
            if scope.is_stopping and branch.error is not None:
                scope.errors.append(branch.error)


def _stops(scope: Scope, call: Call) -> bool:
    """A block that is past its point of no return goes on as in a shield."""
    least = Protection.SHIELD if scope.is_finished else Protection.NONE
    return scope.is_stopping and max(least, scope.cleanup_at(call.site)) < call.work.needs
