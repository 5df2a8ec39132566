"""The hooks that load the worker."""

from durable_core._engine.failure_report import name_step, trace_of
from durable_core._engine.records.records import Records
from durable_core._engine.waits.early_answers import EarlyAnswers
from durable_core._operations.waiters import notify, waiters_in
from durable_core.contract import E
from durable_core.worker import Worker
from durable_core.worker._decisions import Decision, Fail, Finish, HandBack, Pause
from durable_core.worker._failure_handler import HANDLER_SUFFIX
from durable_core.worker._left_threads import LeftThreads
from durable_core.worker._next_run import end_cancellation, next_run

__all__ = [
    "HANDLER_SUFFIX",
    "Decision",
    "EarlyAnswers",
    "Fail",
    "Finish",
    "HandBack",
    "Pause",
    "Records",
    "end_cancellation",
    "left_threads_of",
    "name_step",
    "next_run",
    "notify",
    "trace_of",
    "waiters_in",
]


def left_threads_of(worker: Worker[E]) -> LeftThreads:
    """Returns the threads that the steps of a worker's latest run have left behind."""
    return worker._left_threads  # pyright: ignore[reportPrivateUsage]
