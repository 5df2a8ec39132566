"""Watches the memory store for writes of a pass to other workflows that are no crossings."""

import inspect
import traceback
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from functools import wraps
from pathlib import Path

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core.backend.crossings import Senders
from durable_flow.runtime.worker._turn.turn import ActiveTurn

GUARDABLE = {
    *("arrive", "delete", "deliver", "deliver_or_start", "revive", "start_if_new", "start_many")
}
NEVER_GUARDED = {"append", "make_due", "prioritize", "supply"}  # no store looks at the block

# By the store's method and a function that leads to it, why a failover may lose the write
EXCUSED = {
    ("append", "ends.py:_register"): "a waiter also looks by itself",
    ("arrive", "link.py:_make_due"): "it only wakes a handler that a crossing has started",
    ("arrive", "parent.py:follow_up"): "a wakeup says nothing, and the parent also looks by itself",
    ("supply", "children.py:_give_new_keys"): "on a server it is repeated behind a note",
    ("supply", "children.py:_start"): "the start repeats the link, and is guarded",
    ("supply", "patterns.py:_write_reply"): "a reply to `ask` is outside the promise",
}

_pass = ContextVar("pass", default=None)  # the workflow whose turn the task serves
_is_in_store = ContextVar("is_in_store", default=False)


@dataclass(frozen=True)
class Write:
    """A write of the pass of `sender`. `callers` has the functions on the stack, innermost last."""

    method: str
    sender: str
    receiver: str
    is_crossing: bool
    callers: tuple[str, ...]

    @property
    def excuses(self):
        """An excuse does not cover a write that its function makes through another of its file."""
        innermost = {caller.partition(":")[0]: caller for caller in self.callers}
        return {(self.method, caller) for caller in innermost.values()} & EXCUSED.keys()

    def __str__(self):
        return f"{self.method} of {self.receiver} by {self.sender}: {' > '.join(self.callers[-6:])}"


def unguarded(writes):
    """Describes the writes that are no crossings, and have no excuse."""
    return sorted({str(one) for one in writes if not one.is_crossing and not one.excuses})


@contextmanager
def watched_writes():
    """Yields a list that gets each write of a worker's pass to another workflow."""
    writes, senders, store = [], Senders(), MemoryDurable()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(type(store.checkpointer), "senders", senders, raising=False)
        for name in "run", "acknowledge":
            patch.setattr(ActiveTurn, name, _as_pass(getattr(ActiveTurn, name)))
        for part in type(store), type(store.checkpointer), type(store.scheduler):
            for name, method in inspect.getmembers(part, inspect.iscoroutinefunction):
                if not name.startswith("_"):
                    patch.setattr(part, name, _watched(method, name, senders, writes))
        yield writes


def _as_pass(method):
    @wraps(method)
    async def call(turn, *arguments):
        _pass.set(turn.workflow)  # each turn has a task of its own
        return await method(turn, *arguments)

    return call


def _watched(method, name, senders, writes):
    @wraps(method)
    async def call(part, *arguments, **options):
        sender = _pass.get()
        if sender and not _is_in_store.get() and name in GUARDABLE | NEVER_GUARDED:
            named = senders.current() if name in GUARDABLE else None
            is_crossing = named is not None and named.holder.workflow == sender
            writes.extend(
                Write(name, sender, receiver, is_crossing, _callers())
                for receiver in _receivers(arguments[0])
                if receiver != sender
            )
        outside = _is_in_store.set(True)
        try:
            return await method(part, *arguments, **options)
        finally:
            _is_in_store.reset(outside)

    return call


def _receivers(given):
    """Returns the workflows of an id, a `Start` or several."""
    several = given if isinstance(given, list | tuple) else [given]
    return [getattr(one, "workflow", one) for one in several]


def _callers():
    codes = [frame.f_code for frame, _ in traceback.walk_stack(None)]
    ours = [code for code in reversed(codes) if "durable_" in code.co_filename]
    return tuple(f"{Path(code.co_filename).name}:{code.co_name}" for code in ours)
