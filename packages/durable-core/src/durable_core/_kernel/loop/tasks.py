"""The tasks and futures of a workflow's loop. They note in a `Branch` how they are awaited.

asyncio tells nobody of a shield, a group or a `gather`. So these classes look at who calls them.
"""

import asyncio
from collections.abc import Callable, Coroutine, Generator, Iterator
from contextvars import Context
from types import FrameType
from typing import Self, cast

from durable_core._frameworks import is_of_framework
from durable_core._interpreter.callers import package_of
from durable_core._kernel.errors import cancellation_in
from durable_core._kernel.loop.branch import Branch, Shield
from durable_core._kernel.loop.errands import Errands
from durable_core._kernel.loop.runner import Runner
from durable_core._kernel.loop.sites import caller_at
from durable_core.contract import T

SHIELD_CODE = asyncio.shield.__code__
_GATHER_CODE = asyncio.gather.__code__  # noqa: TID251
_LOG_OF_SHIELD = getattr(asyncio.tasks, "_log_on_exception", None)  # only in Python 3.14
_GROUP_CODE = asyncio.TaskGroup.create_task.__code__
_OF_SCOPE = frozenset(["CancelScope.__enter__", "CancelScope.__exit__"])
_ONLOOKERS = ("durable_core._kernel.", "asyncio.taskgroups")


class ShieldFuture(asyncio.Future[object]):
    """The future that `asyncio.shield` returns. It protects the tasks behind its inner future."""

    def __init__(self, caller: FrameType, home: Runner) -> None:
        """`caller` is the frame of `asyncio.shield`."""
        super().__init__(loop=home.as_asyncio)
        self.inner: object = caller.f_locals["inner"]
        self._shield = Shield()
        if not is_of_framework(caller.f_back or caller) and home.owner.may_shield():
            for task in _tasks_behind(self.inner):
                if (branch := home.branches.get(task)) is not None:
                    branch.readers.shields.append(self._shield)

    def add_done_callback(
        self, fn: Callable[[Self], object], /, *, context: Context | None = None
    ) -> None:
        self._shield.is_awaited |= caller_at(1).f_code is not SHIELD_CODE
        super().add_done_callback(fn, context=context)


def _tasks_behind(future: object) -> Iterator[asyncio.Task[object]]:
    """Yields a task, or those of a `gather` or of another shield."""
    if isinstance(future, asyncio.Task):
        yield cast("asyncio.Task[object]", future)  # whatever it returns
    elif isinstance(future, ShieldFuture):
        yield from _tasks_behind(future.inner)
    else:
        for child in getattr(future, "_children", ()):
            yield from _tasks_behind(child)


class PatientFuture(asyncio.Future[T]):
    """Wakes its task for a timeout, but not for another `cancel`, which anyio repeats forever."""

    def cancel(self, msg: object = None) -> bool:
        home = cast("Runner", self.get_loop())  # only a machine makes such futures
        return home.firing is not None and super().cancel(msg)

    def end_patience(self) -> None:
        """Cancels it after all."""
        super().cancel()


class WorkflowTask(asyncio.Task[object]):
    """A task from `create_task`.

    Its hash does not depend on its address, so that a set of tasks has the same order in each
    replay, as in `asyncio.wait` and `as_completed`.
    """

    def __init__(
        self,
        coroutine: Coroutine[object, object, object],
        branch: Branch,
        home: Runner,
        number: int,
        name: str | None,
        context: Context | None,
    ) -> None:
        self.branch = branch
        self._home = home
        self._number = number
        watched = _Watched(coroutine, branch, home.errands)
        super().__init__(watched, loop=home.as_asyncio, name=name, context=context)

    def __hash__(self) -> int:
        if (caller := caller_at(1)).f_code.co_qualname in _OF_SCOPE:
            self._note_scope(caller)
        return self._number

    def _note_scope(self, caller: FrameType) -> None:
        """A `CancelScope` of anyio puts its task into a set as it is entered, and takes it out."""
        scope = caller.f_locals["self"]
        if caller.f_code.co_name == "__exit__":
            self.branch.scopes_of_anyio.pop(scope, Shield()).is_awaited = False
            return
        while caller.f_back is not None and package_of(caller) in ("anyio", "contextlib"):
            caller = caller.f_back
        if not is_of_framework(caller) and self._home.owner.may_shield():
            self.branch.scopes_of_anyio.setdefault(scope, Shield(is_awaited=True))

    def __await__(self) -> Generator[object, None, object]:
        if self.done():
            self._note_raise()
        return super().__await__()

    def add_done_callback(
        self, fn: Callable[[Self], object], /, *, context: Context | None = None
    ) -> None:
        if fn is _LOG_OF_SHIELD:  # it would read the exception, which the worker then lets stand
            return
        caller = caller_at(1).f_code
        readers = self.branch.readers
        readers.is_awaited = True
        readers.is_in_group |= caller is _GROUP_CODE
        readers.is_gathered |= caller is _GATHER_CODE
        super().add_done_callback(fn, context=context)

    def remove_done_callback(self, fn: Callable[[Self], object], /) -> int:
        self.branch.readers.is_retrieved |= self.done()  # `asyncio.wait` is about to return it
        return super().remove_done_callback(fn)

    def result(self) -> object:
        self._note_raise()
        return super().result()

    def _note_raise(self) -> None:
        """Notes that the running task gets this one's result, or its exception raised."""
        self.branch.readers.is_retrieved = True
        if cancellation_in(self.branch.error) is not None:
            reader = self._home.current_branch()
            if reader is not None:
                reader.awareness.is_told = True

    def exception(self) -> BaseException | None:
        error = super().exception()
        self.branch.readers.is_retrieved = True
        if error is not None:
            self._note_reader(caller_at(1), error)
        return error

    def _note_reader(self, caller: FrameType, error: BaseException) -> None:
        """Notes who gets the exception as a value, or the future that it is passed on to."""
        function = caller.f_code.co_qualname
        is_asyncio = package_of(caller) == "asyncio"
        reader = None if is_asyncio else self._home.current_branch()
        if is_asyncio and function.startswith(("gather.", "shield.")):
            self.branch.readers.heir = caller.f_locals.get("outer")
            if function.startswith("gather."):
                reader = self.branch.parent
        if reader is not None and cancellation_in(error) is not None:
            reader.awareness.has_swallowed = True

    def cancel(self, msg: object = None) -> bool:
        self.branch.timed_out = self._home.firing
        is_by_group = caller_at(1).f_globals.get("__name__") == "asyncio.taskgroups"
        error = self._home.passing_error() if is_by_group else None
        self.branch.group_error = None if isinstance(error, asyncio.CancelledError) else error
        return super().cancel(msg)


class WaitTask(WorkflowTask):
    """A task that is nothing but a wait for a signal or for messages.

    Attributes:
        line: Where it was created.
        is_seen: The workflow has asked whether it has ended, or for its value, and was answered.
    """

    line = ""
    is_seen = False
    _is_dropped = False  # to await it afterwards may be only a cleanup

    def done(self) -> bool:
        is_done = super().done()
        if is_done and not str(caller_at(1).f_globals.get("__name__")).startswith(_ONLOOKERS):
            self.is_seen = True
        return is_done

    def __await__(self) -> Generator[object, None, object]:
        self.is_seen |= not self._is_dropped
        return super().__await__()

    def result(self) -> object:
        self.is_seen = True
        return super().result()

    def cancel(self, msg: object = None) -> bool:
        self._is_dropped = True
        return super().cancel(msg)


class _Watched(Coroutine[object, object, object]):
    """Stands between a task and its coroutine, to see what is raised there and what is awaited."""

    def __init__(
        self, inner: Coroutine[object, object, object], branch: Branch, errands: Errands
    ) -> None:
        self._inner = inner
        self._branch = branch
        self._errands = errands

    def __getattr__(self, name: str) -> object:  # `cr_frame` and the like, for anyio and debuggers
        return getattr(self._inner, name)

    def __await__(self) -> Generator[object, None, object]:
        return self._inner.__await__()

    def send(self, value: object, /) -> object:
        self._branch.is_in_throw = False
        self._errands.watch_anyio()
        return self._errands.adopt(self._inner.send(value))

    def throw(self, error: BaseException, /) -> object:  # type: ignore[override]  # pyright: ignore[reportIncompatibleMethodOverride]
        self._branch.is_in_throw = True
        awareness = self._branch.awareness
        if awareness.pending is not None and isinstance(error, asyncio.CancelledError):
            error = awareness.pending
            awareness.pending = None
            self._branch.task.uncancel()
        if cancellation_in(error) is not None:
            awareness.is_told = True
        return self._errands.adopt(self._inner.throw(error))

    def close(self) -> None:
        self._inner.close()
