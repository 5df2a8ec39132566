"""`Kernel`: the engine as the worker and `resume` see it."""

from collections.abc import Mapping

from durable_core._kernel.loop.event_loop import WorkflowLoop
from durable_core._kernel.loop.runner import Handle
from durable_core._kernel.passes import KernelPass
from durable_core.errors import Misconfigured
from durable_core.history._engine_events import ENGINE
from durable_core.history._engine_mark import NEEDS_LATER_RELEASE, engine_of_mark


class Kernel:
    """Implements `durable_core._seam.Engine`."""

    loop_class: type = WorkflowLoop
    task_creator = WorkflowLoop.create_task.__code__
    callback_runner = Handle.run.__code__
    new_pass = KernelPass

    @staticmethod
    def refusal_of(records: Mapping[str, object]) -> Exception | None:
        if engine_of_mark(records) in (None, ENGINE):
            return None
        return Misconfigured(f"{NEEDS_LATER_RELEASE}, which has run it: upgrade this process")
