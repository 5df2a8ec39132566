"""The settings of a worker's cache of waiting workflows."""

from dataclasses import KW_ONLY
from datetime import timedelta

from durable_core.backend.settings import check_switch, whole_number
from durable_core.contract import Value
from durable_core.keys import check_duration
from durable_flow.runtime._functions.scope import running

__all__ = ["WorkflowCache", "never_cache"]


class WorkflowCache(Value):
    """Which waiting workflows a worker keeps in memory, so that a wakeup needs no replay.

    The worker does not own a cached workflow, and does not use a slot for it. Any worker may run
    the workflow next. `Worker(cache=None)` turns the cache off. `serve` and `durable worker` use
    the defaults.

    A workflow is not cached while it waits inside a block whose cleanup may release a lock or a
    connection, unless you set `defer_cleanup`. These blocks are:

    - a `with` or `async with`, including `run.hold`;
    - a `try` with `finally`, `except*` or a bare `except`;
    - a `try` that catches `BaseException`, `Suspended` or `asyncio.CancelledError`.

    An async workflow is still cached inside these:

    - an `asyncio.TaskGroup` or a `Saga`;
    - an `asyncio.Semaphore` or `asyncio.Lock` that nothing outside the workflow refers to;
    - a `try` whose `finally` begins with `await run.step(...)`, if the arguments are only
      variables, attributes, constants, f-strings, and lists or tuples of those.

    In a cached workflow, context variables keep the values that they had when the function was
    called, and observers do not get `StepReplayed`.

    Attributes:
        max_workflows: The maximum number of cached workflows. The workflow that has waited longest
            is evicted first.
        max_bytes: How much memory the cached workflows may take, estimated from their recorded
            results and their waiting tasks.
        max_idle: How long a workflow is kept without a wakeup.
        min_records: How many records, such as results of steps, a workflow must have to be cached.
            As many waiting tasks do too. With fewer, it is replayed. With 0, even the shortest
            workflow is cached.
        defer_cleanup: Also keep workflows that wait inside a `finally`, a `with`, or an `except`
            that catches `Suspended`. The cleanup code then runs when the workflow leaves the cache,
            and not at each wait. Until then the workflow holds its locks and connections.

    Raises:
        ValueError: `max_workflows`, `max_bytes` or `max_idle` is zero or less, or `min_records` is
            negative.

    Example:
        ```python
        worker = Worker(store, cache=WorkflowCache(max_bytes=500_000_000))
        ```
    """

    _: KW_ONLY
    max_workflows: int = 1_000
    max_bytes: int = 128_000_000
    max_idle: timedelta = timedelta(minutes=5)
    min_records: int = 32
    defer_cleanup: bool = False

    def __post_init__(self) -> None:
        whole_number("max_workflows", self.max_workflows, least=1)
        whole_number("max_bytes", self.max_bytes, least=1)
        check_duration(self.max_idle, "max_idle")
        whole_number("min_records", self.min_records, least=0)
        check_switch("defer_cleanup", self.defer_cleanup)


def never_cache() -> None:
    """Keeps the calling workflow out of the cache, so each wakeup causes a replay.

    Call this at the top of a workflow function that holds something scarce, such as a thread.
    Outside a workflow the call does nothing.
    """
    held = running.get()
    if held is not None and (run := held()) is not None:
        vars(run)["_pass"].calls.never_keep()
