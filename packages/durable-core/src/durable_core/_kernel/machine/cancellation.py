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

To catch `Cancelled` handles it, and the task goes on. To get it as a value does not.
"""

from durable_core._kernel.calls import Call, Child, is_step
from durable_core._kernel.errors import CancellationSwallowed, cancellation_in
from durable_core._kernel.loop.branch import Branch
from durable_core._kernel.loop.sites import Protection, Site
from durable_core._kernel.machine.open_calls import OpenCalls
from durable_core.errors import Cancelled


class Cancellation:
    """What one replay knows of the workflow's cancellation.

    Attributes:
        reason: That of the cancellation, from the position of its event on.
        is_unheard: The function has returned, while `Cancelled` had ended a task behind its back.
    """

    def __init__(self, workflow: str, calls: OpenCalls, main: Branch) -> None:
        self.reason: str | None = None
        self.is_unheard = False
        self._workflow = workflow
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
        protection = call.site.protection
        if call.branch.awareness.is_told and (protection or not has_returned):
            return True
        if self.is_shielded(call.branch):
            protection = Protection.FINALLY if protection else Protection.SHIELD
        return protection >= call.work.needs

    def is_shielded(self, branch: Branch) -> bool:
        """After the function's end, a shield that nothing awaits is a forgotten heartbeat."""
        return branch.is_shielded(only_if_awaited=self._main.task.done())

    def is_exposed(self, call: Call) -> bool:
        """Returns whether a call has to end with `Cancelled`. A timer never does."""
        if self.reason is None or call.is_timer:
            return False
        is_left = call.is_interrupted and isinstance(call.work, Child)
        return is_left or not self.is_protected(call)

    def is_owed(self, call: Call) -> bool:
        """Returns whether the workflow cannot end before a call has."""
        if is_step(call.work) or self.is_exposed(call):
            return True
        return not call.is_interrupted and self.is_protected(call)

    def may_shield(self, branch: Branch | None, site: Site) -> bool:
        """A shield that opens after the event protects only a cleanup, or nothing would stop."""
        is_told = branch is not None and branch.awareness.is_told
        return self.reason is None or is_told or site.protection > Protection.NONE

    def note_call(self, call: Call) -> None:
        """Notes that a task which makes a call in a handler of `Cancelled` knows of it."""
        awareness = call.branch.awareness
        if awareness.knows or cancellation_in(call.site.handling) is not None:
            awareness.is_told = True

    def error_for(self, call: Call) -> Cancelled:
        """Returns what a cancelled call raises."""
        call.branch.awareness.is_told = True
        return Cancelled(self._workflow, call.key, self.reason or "")

    def refuse_if_swallowed(self, action: Call) -> None:
        """Refuses a step or a child that may be the refund as well as the shipment.

        await asyncio.gather(*bookings, return_exceptions=True)  # returns `Cancelled`
        await run.step("confirm", confirm)
        """
        has_swallowed = action.branch.awareness.has_swallowed
        if has_swallowed and self.is_exposed(action) and not action.is_interrupted:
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
        if any(call.branch is parent or self.is_shielded(call.branch) for call in self._calls):
            return  # the parent is busy with something else, and hears of it there
        if has_raised and branch.readers.is_in_group:
            parent.awareness.is_told = True
        elif awareness.knows and not has_raised:
            parent.awareness.has_catcher = True
        else:
            parent.awareness.has_missed = True

    def note_return(self) -> None:
        """Notes that the workflow function has just ended."""
        self.is_unheard = self._has_ended_awaited_task and not self.is_told

    def finds_function_idle(self) -> bool:
        """Returns whether the function has yet to get `Cancelled`, and has no call to raise it.

        await asyncio.sleep(3600)  # or an event that nothing will set
        """
        if self.reason is None or self.is_told or self._main.awareness.pending is not None:
            return False
        return all(call.is_timer and not self.is_protected(call) for call in self._calls)

    def raise_in_function(self) -> None:
        """Raises `Cancelled` at whatever the function awaits."""
        self._main.awareness.pending = Cancelled(self._workflow, "asyncio", self.reason or "")
        self._main.task.cancel()
