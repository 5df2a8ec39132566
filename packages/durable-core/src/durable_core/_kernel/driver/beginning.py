"""`Beginning`: begins idle calls, unless a gate, a test tool or a cancellation is against it."""

from collections.abc import Sequence
from functools import partial

from durable_core import keys
from durable_core._kernel.calls import Call, Child, Patch, Watch, is_action, is_question, is_step
from durable_core._kernel.driver.steps import Steps
from durable_core._kernel.driver.stopping import Stopping
from durable_core._kernel.driver.waits import Waits
from durable_core._kernel.driver.writer import Writer
from durable_core._kernel.machine.machine import Machine
from durable_core._records.probe import CallKind
from durable_core._records.timer_limit import check_timers
from durable_core.history._engine_events import Acted


class Beginning:
    """Begins the calls of one pass."""

    def __init__(self, writer: Writer, steps: Steps, waits: Waits, stopping: Stopping) -> None:
        self._journal = writer.journal
        self._writer = writer
        self._steps = steps
        self._gates = steps.gates
        self._waits = waits
        self._stopping = stopping
        self._children = stopping.children
        self._probe = writer.records.hooks.probe

    # Waits

    async def set_deadlines(self, machine: Machine, idle: Sequence[Call]) -> bool:
        """Returns whether it has set any."""
        has_set = False
        for call in filter(self._waits.lacks_deadline, idle):
            if machine.cancellation.is_exposed(call) or self._is_paused(machine, call):
                continue
            if await self._gates.admits(call):
                self._check_length(machine, call)
                await self._waits.set_deadline(call)
                has_set = True
        return has_set

    def _is_paused(self, machine: Machine, call: Call) -> bool:
        """A timeout that the worker has withdrawn starts over together with its step."""
        backoff = self._journal.backoff_of(call) if call.is_timer else None
        waits = (self._steps.wait_of(one) for one in machine.calls if is_step(one.work))
        return backoff is not None and any(wait and wait.due == backoff.due for wait in waits)

    async def look_for_watch(self, machine: Machine, idle: Sequence[Call]) -> bool:
        """Lets a watch or a retried child look, if one needs to. Returns whether one has."""
        is_cancelled = keys.CANCEL in self._journal.records  # a child's look may pass a retry on
        watches = self._waits.watches
        for call in idle:
            is_child = isinstance(call.work, Child)
            if is_child and not is_cancelled and self._children.needs_look(call):
                await self._children.look(call)
                return True
            if not isinstance(call.work, Watch) or machine.cancellation.is_exposed(call):
                continue
            if watches.needs_look(call) and await self._gates.admits(call):
                self._check_length(machine, call)
                await watches.look(call, call.work)
                return True
        return False

    # Questions, steps and children

    async def begin(self, machine: Machine, idle: Sequence[Call]) -> bool:
        """Answers the first question and returns true, or begins all steps and children it may."""
        ready: list[Call] = []
        for call in idle:
            work = call.work
            if isinstance(work, Child) and self._children.needs_look(call):
                await self._children.look(call)
                return True
            is_doubtful = self._steps.is_doubtful(call)
            if (call.is_interrupted or machine.cancellation.is_exposed(call)) and not is_doubtful:
                continue
            if self._may_begin(call):
                if is_doubtful or await self._gates.admits(call):
                    ready.append(call)
            elif is_question(work) and await self._gates.admits(call):
                self._check_length(machine, call)
                await self._waits.answer(call, machine.deploys)
                return True
        if ready:
            await self.begin_actions(machine, ready)
        return False

    def _may_begin(self, call: Call) -> bool:
        if is_step(call.work):
            return self._steps.has_room(call) and self._steps.wait_of(call) is None
        return isinstance(call.work, Child) and self._children.needs_start(call)

    async def begin_actions(self, machine: Machine, ready: Sequence[Call]) -> None:
        """Begins steps and children, once all that has to precede their effects is written."""
        activities = self._writer.activities
        for call in ready:
            self._check_length(machine, call)
            if call.is_insisted:  # the saga's own records keep a deploy from bypassing it
                continue
            machine.deploys.refuse_other_path(call)
            if machine.cancellation.reason is not None:
                self._stopping.hold_ups.note_begin(call)
            is_noted = call.name in self._journal.standing.acted
            if not is_noted and machine.failures.is_own(call.site.handling):
                await self._writer.add(Acted(call.name))
        self._stopping.refuse_beside_left_child(machine, ready[0])
        self._stopping.warn_if_overtaking(machine, ready[0])
        await self._writer.prepare()
        activities.raise_error()
        for call in ready:
            if self._journal.ending_of(call) is not None:  # an operator has just supplied it
                continue
            if isinstance(call.work, Child):
                holds = self._gates.holds_around(call)
                start = partial(self._children.start, call, call.work, holds)
                activities.start(call, machine.main, start)
            elif self._steps.has_room(call):
                self._steps.begin(call, machine.main)

    def _check_length(self, machine: Machine, call: Call) -> None:
        if call.is_timer:
            check_timers(self._journal.records, machine.timers.count)
        else:
            self._journal.records.check_length(call.key)

    # For a test tool

    def is_held(self, machine: Machine, call: Call) -> bool:
        """Returns whether a `Probe` has a call wait for good. Raises what its beginning would."""
        if self._probe is None:
            return False
        if self._children.has_begun(call):
            has_ended = self._children.end_of(call) is not None
            return not has_ended and not self._probe.may_begin(call.key, "child")
        if call.is_interrupted or machine.cancellation.is_exposed(call):
            return False
        kind = self._kind_of(call)
        if kind is None or self._probe.may_begin(call.key, kind):
            return False
        if is_action(call.work):
            machine.deploys.refuse_other_path(call)
            self._stopping.refuse_beside_left_child(machine, call)
        return True

    def _kind_of(self, call: Call) -> CallKind | None:
        """Returns `None` for a call that would not run, write, or reach another workflow."""
        work = call.work
        if is_step(work):
            return None if self._steps.is_doubtful(call) else "step"
        if isinstance(work, Child):
            return "child"
        if isinstance(work, Patch) or call.is_timer:
            return None
        if is_question(work):
            return "question"
        return "wait" if isinstance(work, Watch) or self._waits.lacks_deadline(call) else None
