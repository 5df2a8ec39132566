"""`HeldCalls`: the calls that a test tool does not let begin. Without a `Probe` there are none."""

from durable_core._kernel.calls import Call, Child, Patch, Watch, is_action, is_question, is_step
from durable_core._kernel.driver.children import Children
from durable_core._kernel.driver.steps import Steps
from durable_core._kernel.driver.stopping import Stopping
from durable_core._kernel.driver.waits import Waits
from durable_core._kernel.machine.machine import Machine
from durable_core._records.probe import CallKind, Probe


class HeldCalls:
    """Asks the probe about each call that would run, write, or reach another workflow."""

    def __init__(
        self, probe: Probe, steps: Steps, waits: Waits, children: Children, stopping: Stopping
    ) -> None:
        self._probe = probe
        self._steps = steps
        self._waits = waits
        self._children = children
        self._stopping = stopping

    def holds(self, machine: Machine, call: Call) -> bool:
        """Returns whether a call has to wait for good. Raises what its beginning would raise."""
        if isinstance(call.work, Child) and self._children.has_begun(call, call.work):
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
        """Returns `None` for a call that has nothing to begin."""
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
