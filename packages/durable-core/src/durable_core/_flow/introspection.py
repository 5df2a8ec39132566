"""What flow asks about tasks, threads and bytecode. None of these knows of a pass."""

from durable_core._introspection.awaiters import possible_awaiters
from durable_core._introspection.cleanup_blocks import Site, site_of_caller, tasks_in_cleanups
from durable_core._introspection.futures import error_in, retrieve_error
from durable_core._introspection.stacks import bare_traceback
from durable_core._introspection.tasks import (
    Task,
    context_of,
    suspended_frames,
    tasks_awaited_by,
    waits_for_peer,
)
from durable_core._introspection.threads import (
    frames_of_thread,
    futures_in_executors,
    values_on_stack,
)
from durable_core._introspection.uncancellable import until_done
from durable_core._introspection.unwinding import obstacle_among
from durable_core._introspection.variables import calls_on_target, captured_by, mentions

__all__ = [
    "Site",
    "Task",
    "bare_traceback",
    "calls_on_target",
    "captured_by",
    "context_of",
    "error_in",
    "frames_of_thread",
    "futures_in_executors",
    "mentions",
    "obstacle_among",
    "possible_awaiters",
    "retrieve_error",
    "site_of_caller",
    "suspended_frames",
    "tasks_awaited_by",
    "tasks_in_cleanups",
    "until_done",
    "values_on_stack",
    "waits_for_peer",
]
