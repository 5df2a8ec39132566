"""`Stopping`: ends the calls of a cancelled task, and those of a cancelled workflow.

What runs is stopped or waited for first. Only when nothing runs any more does a call raise
`Cancelled`, so that a cleanup knows all that it has to undo.
"""

from collections.abc import Sequence

from durable_core import keys
from durable_core._failure_report import failed_steps_in
from durable_core._kernel.calls import Call, Child, Step, is_action, is_step
from durable_core._kernel.driver.children import Children
from durable_core._kernel.driver.hold_ups import HoldUps
from durable_core._kernel.driver.steps import Steps
from durable_core._kernel.driver.waits import is_newer_than
from durable_core._kernel.driver.writer import Writer
from durable_core._kernel.journal import Trace
from durable_core._kernel.loop.scopes import outwards
from durable_core._kernel.machine.machine import Machine
from durable_core._log import log
from durable_core._marks import step_of
from durable_core.contract import Wait
from durable_core.errors import Misconfigured, NotParsed
from durable_core.history._cancellation import CancellationPoint, cancel_reason
from durable_core.history._children import child_end_key
from durable_core.history._engine_events import Cancellation, Void, WasCancelled, WasInterrupted
from durable_core.history._retry_requests import DISMISSED

DROPPED = "the task that awaited it was cancelled"
_OVERTAKES = (
    "%s: step %r begins after gather has raised %s, while step %r of that gather still runs. If it "
    "compensates for that step, wait for it first, as with gather(..., return_exceptions=True)"
)
_MAY_HIDE = (
    "%s: is cancelled at %r, and its replay has not reached %r, which has run. If a deploy has "
    "added that wait, the cleanup does not know of that call: undo it by hand"
)


class Stopping:
    """Stops the calls of one pass."""

    def __init__(self, writer: Writer, steps: Steps, children: Children) -> None:
        self._journal = writer.journal
        self._writer = writer
        self._steps = steps
        self.children = children
        self._has_warned = False
        self._has_noted_point = keys.CANCELLED in writer.records
        self.hold_ups = HoldUps(writer)

    async def notice_before_ending(self, machine: Machine) -> None:
        """Looks for a cancellation after a long step, before the workflow sees its ending.

        await run.step("pack", pack)  # takes an hour, and the order is cancelled meanwhile
        await asyncio.shield(run.step("ship", ship))  # so this shield opens too late
        """
        records = self._journal.records
        if self._journal.cancellation is not None or not (records.is_stale or records.is_overdue):
            return
        if all(is_step(call.work) or call.is_timer for call in machine.calls):  # else it listens
            await self._writer.look()
            ended = machine.order.next_call
            if ended is not None and keys.CANCEL in records:
                await self._writer.add(Cancellation(cancel_reason(records), None, ended.key))

    async def stop_next(self, machine: Machine, idle: Sequence[Call]) -> bool:
        """Stops what has to stop. Returns whether the machine may have news."""
        self.stop_functions(machine)
        for call in idle:
            is_dropped = call.is_interrupted or call in machine.calls.dropped
            is_stopped = is_dropped or machine.cancellation.is_exposed(call)
            if is_stopped and await self._stop_idle(machine, call):
                return True
        if machine.cancellation.reason is None:
            return False
        await self.hold_ups.note_spared_children(machine, idle)
        if self._writer.activities:
            return False
        if any(self._holds_cancellation_up(machine, call) for call in idle):
            return False
        exposed = filter(machine.cancellation.is_exposed, idle)
        first = min(exposed, key=_is_in_background, default=None)
        if first is not None:
            await self.cancel(machine, first)
        return first is not None

    def stop_functions(self, machine: Machine) -> None:
        """The function may have been replayed since an attempt began, so its call is looked up."""
        attempts = self._steps.attempts
        is_cancelled = machine.cancellation.reason is not None
        for call in machine.calls if attempts else ():
            is_concerned = (is_cancelled or call.is_interrupted) and call.key in attempts
            if not is_concerned or not isinstance(call.work, Step):
                continue
            may_stop = call.is_given_up or call.work.options.get("cancellable")
            if call.is_interrupted:
                attempts[call.key].stop("workflow", may_spare=True)
            elif may_stop and machine.cancellation.is_exposed(call):
                attempts[call.key].stop("cancel", may_spare=True)

    async def _stop_idle(self, machine: Machine, call: Call) -> bool:
        work = call.work
        if isinstance(work, Child) and self.children.may_have_begun(call):
            if not work.cancellable and not machine.cancellation.is_exposed(call):
                return False
            reason = machine.cancellation.reason
            return await self.children.cancel(call, work, DROPPED if reason is None else reason)
        if call.is_interrupted and not self._steps.is_doubtful(call):
            await self._writer.add(WasInterrupted(call.name))
            return True
        return False

    def _holds_cancellation_up(self, machine: Machine, call: Call) -> bool:
        """Returns whether a call has to end before any raises `Cancelled`."""
        work = call.work
        is_told = call.branch.awareness.is_told
        if self.children.has_begun(call):
            if machine.cancellation.is_exposed(call):
                return self.children.end_of(call) is None and not self._leaves_child(machine, call)
            return not is_told and not call.branch.is_heartbeat
        if self._steps.is_doubtful(call):
            return True
        is_awaited = is_action(work) or _would_group_cut_saga(call)
        is_spared = is_awaited and not machine.cancellation.is_exposed(call)
        return is_spared and not (is_told or call.is_yielding or call.branch.is_heartbeat)

    def _leaves_child(self, machine: Machine, call: Call) -> bool:
        """A child that had failed may never get a worker again, so an operator can give it up."""
        if not self._journal.was_withdrawn(call) or machine.cancellation.is_protected(call):
            return False
        self.hold_ups.note_failed_child(call)
        return call.is_given_up

    async def cancel(self, machine: Machine, call: Call) -> None:
        """Has a call raise `Cancelled`. Readers of the history learn of the first such call."""
        if not self._journal.was_withdrawn(call) and not self.children.has_begun(call):
            check = self.refuse_to_hide if is_action(call.work) else self._check_waits
            await check(machine, call)
        await self._writer.add(WasCancelled(call.name))
        self.hold_ups.note_landing(call)
        self._note_point(call.key)

    async def refuse_to_hide(self, machine: Machine, call: Call, wait: Trace | None = None) -> None:
        """Refuses to cancel a call that a deploy has put before recorded work, or before a wait."""
        await self._writer.learn_writers(machine.deploys.work_ahead())
        machine.deploys.refuse_to_hide(call, "a cancellation there", wait)

    async def _check_waits(self, machine: Machine, call: Call) -> None:
        """Refuses to cancel a wait while a new sleep or timeout keeps the code from recorded work.

            await run.sleep("pause", HOUR)  # added
            await run.step("charge", charge)  # recorded, and a cleanup has to know of it

        A wait without a deadline may as well have followed a removed step, so that is only logged.
        """
        if not any(machine.deploys.work_ahead()):
            return
        await self._writer.load_written()
        hidden = next(machine.deploys.work_ahead(), None)
        if hidden is None or any(map(self._journal.was_withdrawn, machine.calls)):
            return
        for wait in machine.calls:
            if is_newer_than(self._journal, wait, hidden.record):
                machine.deploys.refuse_to_hide(wait, "a cancellation there")
        log.warning(_MAY_HIDE, self._journal.workflow, call.key, hidden.call)

    def _note_point(self, key: str) -> None:
        if not self._has_noted_point:
            self._has_noted_point = True
            point = CancellationPoint(key, self._journal.records.claim.now())
            self._writer.note_later(keys.CANCELLED, point.as_record())

    async def replace_failure(self, machine: Machine, error: BaseException, refusal: str) -> bool:
        """Has the call that has failed a cancelled workflow raise `Cancelled`, in another replay.

        That holds for a step that is given up, and for a value of the wrong type unless a step has
        followed it. Returns whether there is such a call.
        """
        records = self._journal.records
        if names := self.hold_ups.given_up_among(failed_steps_in(error)):
            await self._writer.add(Void(names))
            return True
        if not isinstance(error, NotParsed) or refusal or machine.cancellation.is_told:
            return False
        key = step_of(error) or error.key
        is_call = key in machine.calls.named and not self._journal.has_raised_cancelled
        if not is_call or any(machine.deploys.work_ahead()):
            return False
        event = Cancellation(cancel_reason(records), None)
        await self._writer.add(event, Void((key,)), WasCancelled(key))
        self._note_point(key)
        return True

    async def cancel_dropped_children(self, machine: Machine) -> tuple[Wait, ...]:
        """Cancels the children that a failed workflow has no use for, even if it is retried.

        Those are the cancellable ones whose tasks it has cancelled, and after `cancel` all that
        nothing protects. Returns which of the latter have yet to end, unless it is dismissed.
        """
        records = self._journal.records
        running: list[Wait] = []
        for call in list(machine.calls):
            work = call.work
            if not isinstance(work, Child) or not self.children.has_begun(call):
                continue
            if keys.CANCEL in records and not machine.cancellation.is_protected(call):
                await self.children.cancel(call, work, cancel_reason(records))
                has_reported = (child_end_key(records, call.key) or "") in records
                if not has_reported and self.children.end_of(call) is None:
                    running.append(self.children.wait_of(call))
            elif call.is_interrupted and work.cancellable:
                await self._stop_idle(machine, call)
        return () if DISMISSED in records else tuple(running)

    def warn_if_overtaking(self, machine: Machine, action: Call) -> None:
        """Logs, once in a pass, a compensation that may end before the step that it is for.

        try:
            await asyncio.gather(run.step("book", book), run.child("pay", pay, 1))  # pay fails
        except StepFailed:
            await run.step("undo", undo)  # `gather` has not stopped "book"
        """
        handled = action.site.handling
        if self._has_warned or not isinstance(handled, Exception):
            return
        for call in machine.calls:
            is_left = call.branch.parent is action.branch and call.branch.readers.is_gathered
            is_earlier = call.site.handling is not handled and not call.is_interrupted
            if is_left and is_earlier and is_step(call.work):
                self._has_warned = True
                names = self._journal.workflow, action.key, type(handled).__name__, call.key
                log.warning(_OVERTAKES, *names)
                return

    def refuse_beside_left_child(self, machine: Machine, action: Call) -> None:
        """Refuses to go on while a child runs for which nothing waits, unless the code has said so.

        with suppress(TimeoutError):
            return await asyncio.wait_for(run.child("quick", airline, 1), 60)
        return await run.child("slow", agency, 1)  # books a second time, or does it?
        """
        for call in machine.calls:
            is_unsaid = isinstance(call.work, Child) and call.work.cancellable is None
            is_left = is_unsaid and call.is_interrupted and self.children.has_begun(call)
            if is_left and not machine.cancellation.is_exposed(call):
                raise Misconfigured(
                    f"the task that waited for child {call.key!r} was cancelled, and the "
                    f"workflow goes on to {action.key!r}. Give the child cancellable=True to "
                    "stop it, or cancellable=False to let it run on, and retry the workflow"
                )


def _would_group_cut_saga(call: Call) -> bool:
    """Below `saga.finish`: a sibling's `Cancelled` would have a `TaskGroup` cancel that block."""
    if not any(scope.is_finished and scope.owner for scope in outwards(call.scope)):
        return False
    branch = call.branch
    while branch.parent is not None and not branch.readers.is_in_group:
        branch = branch.parent
    return branch.readers.is_in_group


def _is_in_background(call: Call) -> bool:
    """Such a call is cancelled last, since a cleanup may stop its task and then await it.

    finally:
        reminders.cancel()
        with suppress(asyncio.CancelledError):
            await reminders  # must not raise `Cancelled`
        await run.step("release", release)
    """
    return call.branch.parent is not None and not call.branch.readers.is_awaited
