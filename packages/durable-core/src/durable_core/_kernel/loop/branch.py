"""`Branch`: what the engine knows of one task of a workflow."""

from __future__ import annotations

import asyncio
import hashlib
from dataclasses import dataclass, field
from typing import Protocol

from durable_core._kernel.errors import cancellation_in
from durable_core._kernel.loop.scopes import current_scope
from durable_core._kernel.loop.sites import Protection, Site

_LONGEST_PATH = 120

PlainTask = asyncio.Task[object]  # whose methods leave no note in a branch


@dataclass(slots=True)
class Awareness:
    """What a task knows of the workflow's cancellation.

    Attributes:
        is_told: `Cancelled` was raised in it, or in its parent before it was created.
        has_catcher: One of its tasks has caught `Cancelled`, and has returned.
        has_missed: A task for which it has waited has ended with `Cancelled`.
        has_swallowed: It has got `Cancelled` as a value.
        pending: Is raised in it in place of the next `CancelledError`.
    """

    is_told: bool = False
    has_catcher: bool = False
    has_missed: bool = False
    has_swallowed: bool = False
    pending: BaseException | None = None

    @property
    def knows(self) -> bool:
        """Whether the task has handled the cancellation, or its tasks have."""
        return self.is_told or (self.has_catcher and not self.has_missed)


@dataclass(slots=True)
class Shield:
    """One `asyncio.shield`, or a scope of anyio. `is_awaited` is whether anything has waited."""

    is_awaited: bool = False


class _CancelScope(Protocol):
    shield: bool


@dataclass(slots=True)
class Readers:
    """Who waits for a task.

    Attributes:
        is_awaited: Something has waited for it.
        is_in_group: A `TaskGroup` raises its exception in its parent.
        is_gathered: A `gather` waits for it.
        is_retrieved: Something has asked for its exception, or `asyncio.wait` has returned it.
        heir: The future of `gather` or `shield` to which its exception was passed on.
        shields: The shields around it that protect it.
    """

    is_awaited: bool = False
    is_in_group: bool = False
    is_gathered: bool = False
    is_retrieved: bool = False
    heir: asyncio.Future[object] | None = None
    shields: list[Shield] = field(default_factory=list[Shield])


class Branch:
    """One task.

    Attributes:
        parent: The branch that has created it.
        site: Where that was.
        coroutine: What it runs.
        scopes_of_anyio: Those that it is in. They shield it, and the tasks that it creates there.
        is_of_thread: The thread of an errand has started it, or the task that it stems from.
        path: Its place in the tree of tasks, which each replay repeats: `/watch#2/poll#1`.
        scope: That of the code which has created it.
        group_error: If a `TaskGroup` was the last to cancel it, the exception behind that.
        timed_out: If a timer was the last to cancel it, the protection of that timer's site.
        is_in_throw: It was woken by an exception, and has not waited since. Python then hides
            some outer frames, and the exceptions that they are handling.
    """

    task: asyncio.Task[object]  # which is created after its branch

    def __init__(self, parent: Branch | None, site: Site, coroutine: object) -> None:
        self.parent = parent
        self.site = site
        self.coroutine = coroutine
        self.is_of_thread: bool = parent is not None and parent.is_of_thread
        self.scope = current_scope.get()
        self._created: dict[str, int] = {}  # how many tasks, by their function
        self.path: str = "" if parent is None else parent.name_task(coroutine)
        self.group_error: BaseException | None = None
        self.readers = Readers()
        self.scopes_of_anyio: dict[_CancelScope, Shield] = {}
        self.timed_out: Protection | None = None
        self.is_in_throw = False
        self.awareness = Awareness(is_told=cancellation_in(site.handling) is not None)
        if parent is not None:
            self.awareness.is_told |= parent.awareness.knows
            self.awareness.has_swallowed = parent.awareness.has_swallowed
            self.readers.shields += parent._shielded_scopes()

    def name_task(self, coroutine: object) -> str:
        """Returns the path of this one's next task. A hash keeps that of a long chain short."""
        function: str = getattr(coroutine, "__name__", "")
        number = self._created[function] = self._created.get(function, 0) + 1
        path = self.path
        if len(path) > _LONGEST_PATH:
            path = "/" + hashlib.sha256(path.encode()).hexdigest()[:16]
        return f"{path}/{function}#{number}"

    @property
    def error(self) -> BaseException | None:
        """The exception with which the task has ended. To ask does not count as reading it."""
        if not self.task.done() or self.task.cancelled():
            return None
        return PlainTask.exception(self.task)

    @property
    def is_unread(self) -> bool:
        """Whether no code of the workflow has come by the task's exception."""
        if not self.readers.is_retrieved:
            return True
        return getattr(self.readers.heir, "_log_traceback", False)

    def is_shielded(self, *, only_if_awaited: bool) -> bool:
        """Returns whether a shield is around the task, or around one that it stems from."""
        if self._shielded_scopes():
            return True
        branch: Branch | None = self
        while branch is not None:
            if any(one.is_awaited or not only_if_awaited for one in branch.readers.shields):
                return True
            branch = branch.parent
        return False

    @property
    def is_heartbeat(self) -> bool:
        """Whether the task is in a shield that nothing has awaited, and so may never end."""
        is_shielded = self.is_shielded(only_if_awaited=False)
        return is_shielded and not self.is_shielded(only_if_awaited=True)

    def cancel_again(self) -> None:
        """Repeats the cancellation that a cleanup has put off."""
        if self.task.cancelling() and not self.task.done():
            self.task.uncancel()
            PlainTask.cancel(self.task)  # which keeps the note that a timer has asked for it

    def _shielded_scopes(self) -> list[Shield]:
        return [shield for scope, shield in self.scopes_of_anyio.items() if scope.shield]
