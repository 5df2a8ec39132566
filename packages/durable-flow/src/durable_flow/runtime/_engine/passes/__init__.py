"""One pass: calls the workflow function, and finds out how the function ended."""

from durable_flow.runtime._engine.passes.active_pass import BUDGET, ActivePass, PassResult
from durable_flow.runtime._engine.passes.head_start import HeadStart
from durable_flow.runtime._engine.passes.restart import prepare_restart
from durable_flow.runtime._engine.passes.worker_pass import WorkerPass

__all__ = [
    "BUDGET",
    "ActivePass",
    "HeadStart",
    "PassResult",
    "WorkerPass",
    "prepare_restart",
]

PassResult.__module__ = "durable_core._engine.passes"  # stored pickles name this path
