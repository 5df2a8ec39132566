"""`Kernel`: the engine as the worker and `resume` see it."""

from durable_core._kernel.errors import NotBuilt
from durable_core._kernel.loop.event_loop import Handle, WorkflowLoop
from durable_core._kernel.passes import KernelPass
from durable_core._kernel.readable import refusal_of


class Kernel:
    """Implements `durable_core._seam.Engine`."""

    loop_class: type = WorkflowLoop
    task_creator = WorkflowLoop.create_task.__code__
    callback_runner = Handle.run.__code__
    new_pass = KernelPass
    refusal_of = staticmethod(refusal_of)
    not_built = NotBuilt
