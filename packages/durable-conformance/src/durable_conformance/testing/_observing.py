"""Follows the branches of a workflow, and the ends of its steps and transactions."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Awaitable, Callable, Generator
from contextvars import ContextVar
from dataclasses import dataclass
from typing import TypeVar

from durable_conformance.memory import MemoryEffect
from durable_conformance.testing._effects import Branch, Effects
from durable_conformance.testing._io.hook import enter_workflow
from durable_core.errors import Misconfigured
from durable_core.frozen import contextmanager
from durable_core.run import Run

T = TypeVar("T")

_branch: ContextVar[Branch | None] = ContextVar("durable_branch", default=None)


@dataclass(frozen=True, slots=True)
class InterceptedTransaction:
    """The effect of a `run.transact`, as the store of a crash test gets it."""

    effects: Effects
    key: str
    original: MemoryEffect

    def __call__(self, data: dict[str, object]) -> object:
        """Applies it to the memory store's dict. Raises: `Misconfigured` if it wants a cursor."""
        with noting_end(self.effects, self.key):
            return self.effects.apply(self.key, self._apply, data)

    def _apply(self, data: dict[str, object]) -> object:
        if not inspect.iscoroutinefunction(self.original):
            try:
                return self.original(data)
            except AttributeError as error:
                if error.obj is not data:
                    raise
        raise Misconfigured(
            f"the transactional step {self.key!r} needs a database: write "
            "crash_everywhere(..., store=URL)"
        )


@contextmanager
def noting_end(effects: Effects, key: str) -> Generator[None]:
    """Tells `effects` how the effect in the block ends."""
    try:
        yield
    except Exception as error:
        effects.raised.append(type(error))
        raise
    effects.returned.append(key)


def in_root_branch(
    body: Callable[[Run[MemoryEffect]], Awaitable[T]],
) -> Callable[[Run[MemoryEffect]], Awaitable[T]]:
    """Returns the body, with its task as the branch above every task that it starts."""

    async def called(run: Run[MemoryEffect]) -> T:
        _branch.set(Branch(asyncio.current_task(), None))
        enter_workflow()
        return await body(run)

    vars(called)["__wrapped__"] = body  # for its return annotation
    return called


def current_branch() -> Branch:
    """Returns the branch of the running task."""
    task, branch = asyncio.current_task(), _branch.get()
    if branch is None or branch.task is not task:
        branch = Branch(task, branch)
        _branch.set(branch)
    return branch
