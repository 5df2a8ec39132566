"""Adapts what passes between a plain workflow's thread and the engine's event loop."""

from collections.abc import Iterable, Sequence
from contextlib import AbstractAsyncContextManager
from functools import partial
from itertools import chain, islice
from types import TracebackType

from durable_core.backend.sizes import SizeLimits
from durable_flow.workflows._workflow_thread import WorkflowThread


class BlockInThread:
    """Has the workflow's task enter and leave an async block."""

    def __init__(self, thread: WorkflowThread, block: AbstractAsyncContextManager[None]) -> None:
        self._thread = thread
        self._block = block

    def __enter__(self) -> None:
        self._thread.call(self._block.__aenter__)

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._thread.call(partial(self._block.__aexit__, kind, error, trace))


def read_here[A](items: Iterable[A]) -> Iterable[A]:
    """Reads a lazy iterable in the workflow's thread, which may block and call the run."""
    is_in_memory = isinstance(items, (Sequence, set, frozenset))  # the engine refuses a set
    if is_in_memory:
        return items
    rest = iter(items)
    return chain(list(islice(rest, SizeLimits().items + 1)), rest)  # it may never end
