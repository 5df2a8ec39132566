"""Adapts what passes between a plain workflow's thread and the engine's event loop."""

from collections.abc import Iterable, Sequence
from contextlib import AbstractAsyncContextManager
from functools import partial
from itertools import chain, islice
from types import TracebackType

from durable_core.backend.sizes import SizeLimits
from durable_flow.workflows._workflow_thread import WorkflowThread


class BlockInThread:
    """An async context manager as a plain one: the workflow's task enters and leaves it."""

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
    # A set is returned as it is, so that the engine can refuse it.
    is_in_memory = isinstance(items, (Sequence, set, frozenset))
    if is_in_memory:
        return items
    rest = iter(items)
    # The iterable may be endless, so read only enough to exceed the size limit.
    return chain(list(islice(rest, SizeLimits().items + 1)), rest)
