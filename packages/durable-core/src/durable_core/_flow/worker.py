"""The hooks that load the worker."""

from durable_core._engine.failure_report import name_step
from durable_core.contract import E
from durable_core.worker import Worker
from durable_core.worker._job_link import HANDLER_SUFFIX
from durable_core.worker._left_threads import LeftThreads

__all__ = ["HANDLER_SUFFIX", "left_threads_of", "name_step"]


def left_threads_of(worker: Worker[E]) -> LeftThreads:
    """Returns the threads that the steps of a worker's latest run have left behind."""
    return worker._left_threads  # pyright: ignore[reportPrivateUsage]
