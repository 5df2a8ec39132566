"""One pass: calls the workflow function, and finds out how the function ended."""

from durable_core._engine.passes.active_pass import ActivePass, PassResult
from durable_core._engine.passes.worker_pass import WorkerPass, as_old_pass

__all__ = [
    "ActivePass",
    "PassResult",
    "WorkerPass",
    "as_old_pass",
]

PassResult.__module__ = __name__  # stored pickles name this path
