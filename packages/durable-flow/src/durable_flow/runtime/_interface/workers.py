"""A whole worker, for the tools that watch one, and for a framework's command that runs one."""

lazy from durable_flow.runtime.worker._controls import is_postponed, queue_of_pass
lazy from durable_flow.runtime.worker._processes.child import is_child
lazy from durable_flow.runtime.worker._shutdown.stop_signals import end_at_early_signal

__all__ = [  # noqa: RUF022 - by subject
    "queue_of_pass",  # a context variable with the queue of the running pass
    "is_postponed",  # returns whether a listed workflow waits for a worker with its function
    # The worker's process
    "is_child",  # returns whether a supervisor has started this process
    "end_at_early_signal",  # lets a signal end process 1 before the worker has started
]
