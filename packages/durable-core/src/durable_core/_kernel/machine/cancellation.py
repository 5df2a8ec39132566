"""Rule 5: a cancellation is one recorded event.

    try:
        await run.step("rent", rent)
        await run.awaiting("returned", bool)
    finally:
        await run.step("wipe", wipe)
        await run.sleep("cool", HOUR)

From that event on, each call that is not protected raises `Cancelled`, once the running steps and
children have ended. The cleanup above runs whole, wherever the event comes.

| Protected in | Steps, children | Sleeps | Signals, messages |
| --- | --- | --- | --- |
| `except` | yes | no | no |
| an earlier shield | yes | yes | no |
| `finally`, `__aexit__` | yes | yes | yes |

An operator can give a protected call up, and protection ends after `_MOST_SPARED` calls, so that
an endless loop in a handler or a shield can be cancelled.

To catch `Cancelled` handles it, and the task goes on. To get it as a value does not.
"""

from collections.abc import Collection

from durable_core._kernel.calls import Call, Child, is_step
from durable_core._kernel.errors import CancellationSwallowed, cancellation_in
from durable_core._kernel.loop.branch import Branch
from durable_core._kernel.loop.sites import Protection, Site
from durable_core._kernel.machine.open_calls import OpenCalls
from durable_core._kernel.machine.timers import timers_around
from durable_core.errors import Cancelled

_MOST_SPARED = 1000  # calls after the event, by tasks that have not got `Cancelled`


class Cancellation:
    """What one replay knows of the workflow's cancellation.

    Attributes:
        reason: That of the cancellation, from the position of its event on.
        is_unheard: The function has returned, while `Cancelled` had ended a task behind its back.
        has_had_chance: The workflow has made a call that a cancellation would not leave alone.
    """

    def __init__(self, calls: OpenCalls, main: Branch) -> None:
        self.reason: str | None = None
        self.is_unheard = False
        self.has_had_chance = False
        self._spared = 0
        self._beyond_limit: set[Call] = set()
        self._workflow = calls.workflow
        self._calls = calls
        self._main = main
        self._has_ended_awaited_task = False

    @property
    def is_told(self) -> bool:
        """Whether `Cancelled` was raised in the workflow function itself."""
        return self._main.awareness.is_told

    def is_protected(self, call: Call) -> bool:
        """Returns whether a cancellation leaves a call alone."""
        has_returned = self._main.task.done()
        protection = call.protection
        if call.is_insisted:
            return True
        if call.branch.awareness.is_told and (protection or not has_returned):
            return True
        if call in self._beyond_limit:
            return False
        if call.branch.awareness.has_missed and protection is Protection.EXCEPT:
            protection = Protection.NONE  # after `asyncio.wait`, it takes `Cancelled` for a result
        may_be_forgotten = has_returned and not (self.reason is not None and is_step(call.work))
        if call.branch.is_shielded(only_if_awaited=may_be_forgotten):
            protection = Protection.FINALLY if protection else Protection.SHIELD
        return protection >= call.work.needs

    def is_suspended(self, timer: Call) -> bool:
        """Returns whether a timer must not fire, because its task has yet to get `Cancelled`.

            try:
                await asyncio.wait_for(run.awaiting("paid", bool), 3600)
            except TimeoutError:
                await run.step("remind", remind)  # not while a cancellation waits for a child

        A timeout around a step or a cleanup still fires, since that may be what ends the wait.
        """
        if self.reason is None or not timer.is_timer or self.is_told or self._main.task.done():
            return False
        unshielded = (
            one for one in self._calls if not one.branch.is_shielded(only_if_awaited=True)
        )
        inside = (call for call in unshielded if timer in timers_around(call))
        is_limit = any(is_step(call.work) or call.site.protection for call in inside)
        return not is_limit and not self.is_protected(timer)

    def is_exposed(self, call: Call) -> bool:
        """Returns whether a call has to end with `Cancelled`. A timer never does."""
        if self.reason is None or call.is_timer:
            return False
        is_left = call.is_interrupted and isinstance(call.work, Child)
        return is_left or call.is_given_up or not self.is_protected(call)

    def is_owed(self, call: Call) -> bool:
        """Returns whether the workflow cannot end before a call has."""
        if is_step(call.work) or self.is_exposed(call):
            return True
        return not call.is_interrupted and self.is_protected(call)

    def puts_off(self, call: Call, own: Site) -> bool:
        """Returns whether a call is of a cleanup that its task's cancellation has to wait for.

        A timeout inside the cleanup ends any call. One around it waits for steps.
        """
        branch = call.branch
        is_told = own.protection > Protection.NONE and branch.awareness.is_told
        if own.protection is not Protection.FINALLY and not is_told:
            return False
        is_around = branch.timed_out is Protection.NONE and is_step(call.work)
        return (branch.timed_out is None or is_around) and self.is_owed(call)

    def begin(self, reason: str) -> None:
        """Notes that the replay has come to the event."""
        self.reason = reason

    def note_call(self, call: Call) -> None:
        """Notes that a task which makes a call in a handler of `Cancelled` knows of it."""
        awareness = call.branch.awareness
        if awareness.knows or cancellation_in(call.site.handling) is not None:
            awareness.is_told = True
        elif self.reason is not None:
            self._spared += 1
            if self._spared > _MOST_SPARED and call.work.needs:
                self._beyond_limit.add(call)
        self.has_had_chance = self.has_had_chance or not self.is_protected(call)

    def error_for(self, call: Call) -> Cancelled:
        """Returns what a cancelled call raises."""
        call.branch.awareness.is_told = True
        return Cancelled(self._workflow, call.key, self.reason or "")

    def refuse_if_swallowed(self, action: Call) -> None:
        """Refuses an exposed step or child that may be the refund as well as the shipment.

        await asyncio.gather(*bookings, return_exceptions=True)  # returns `Cancelled`
        await run.step("confirm", confirm)
        """
        if action.branch.awareness.has_swallowed:
            raise CancellationSwallowed(self._workflow, (action.key,))

    def note_end(self, branch: Branch) -> None:
        """Passes on what an ended task knows to the task that has waited for it."""
        parent = branch.parent
        awareness = branch.awareness
        if self.reason is None or parent is None or not branch.readers.is_awaited:
            return
        has_raised = cancellation_in(branch.error) is not None
        self._has_ended_awaited_task |= has_raised
        if not (awareness.knows or awareness.has_missed):
            return
        busy = (call.branch for call in self._calls)
        if any(one is parent or one.is_shielded(only_if_awaited=True) for one in busy):
            return  # the parent is busy with something else, and hears of it there
        if has_raised and branch.readers.is_in_group:
            parent.awareness.is_told = True
        elif awareness.knows and not has_raised:
            parent.awareness.has_catcher = True
        else:
            parent.awareness.has_missed = True

    def note_return(self) -> None:
        self.is_unheard = self._has_ended_awaited_task and not self.is_told

    def finds_function_idle(self) -> bool:
        """Returns whether the function has yet to get `Cancelled`, and has no call to raise it.

        await asyncio.sleep(3600)  # or an event that nothing will set
        """
        if self.reason is None or self.is_told or self._main.awareness.pending is not None:
            return False
        calls = (call for call in self._calls if not call.branch.is_heartbeat)
        return all(call.is_timer and not self.is_protected(call) for call in calls)

    def raise_in_function(self, branches: Collection[Branch]) -> None:
        """Raises `Cancelled` in the innermost tasks that the function waits for, or else in it."""
        awaited: dict[Branch, None] = {self._main: None}
        for branch in branches:  # a task is younger than its parent
            is_reached = branch.awareness.is_told or branch.awareness.pending is not None
            is_exposed = not is_reached and not branch.is_shielded(only_if_awaited=False)
            if is_exposed and branch.readers.is_awaited and branch.parent in awaited:
                awaited[branch] = None
        parents = {branch.parent for branch in awaited}
        for branch in awaited:
            if branch not in parents:
                branch.awareness.pending = Cancelled(self._workflow, "asyncio", self.reason or "")
                branch.task.cancel()
