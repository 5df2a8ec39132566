"""`Kernel`: the engine as the worker and `resume` see it."""

from durable_core._kernel.errors import NotBuilt
from durable_core._kernel.passes import KernelPass
from durable_core._kernel.readable import refusal_of


class Kernel:
    """Implements `durable_core._seam.Engine`."""

    new_pass = KernelPass
    refusal_of = staticmethod(refusal_of)
    not_built = NotBuilt
