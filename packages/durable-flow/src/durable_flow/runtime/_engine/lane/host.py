"""Wraps seven methods of the application's event loop while a pass runs on the loop.

[RUN-LOOP] A workflow function runs on the application's event loop, and the workflow's tasks come
    from the loop's task factory. Only a task that is nothing but a `run.awaiting` or `run.receive`
    bypasses the factory, and starts as eagerly as the others. Work scheduled by the application or
    a step function passes through unchanged. When the last pass on a loop has ended, also in the
    cache, the loop's original methods are restored.
"""

import asyncio
from collections.abc import Callable, Coroutine, Mapping
from contextvars import Context, ContextVar, copy_context
from functools import partial
from typing import Protocol, cast

from durable_core.errors import Misconfigured
from durable_flow.runtime._introspection.callers import is_called_by_shield

type Function = Callable[..., object]
type Arguments = tuple[object, ...]

_HOST = "_durable_host"  # the attribute in which a wrapped event loop stores its `LoopHost`


class LoopGuest(Protocol):
    """The part of `Lane`, a pass's own callback queue, that `LoopHost` calls."""

    host: LoopHost | None
    when_shielding: Callable[[], None] | None

    @property
    def ahead(self) -> float: ...
    def runs_branch(self) -> bool: ...
    def call_soon(self, function: Function, args: Arguments, context: Context | None) -> object: ...
    def call_at(
        self, when: float, function: Function, args: Arguments, context: Context
    ) -> object: ...
    def create_branch(
        self, coroutine: Coroutine[object, object, object], create: Callable[[], object]
    ) -> object: ...


guest: ContextVar[LoopGuest | None] = ContextVar("durable_lane", default=None)
"""The `Lane` of the pass that owns this context. Callbacks scheduled here are queued there."""

around_executor: ContextVar[Function | None] = ContextVar("durable_around_executor", default=None)
"""A worker's wrapper around `loop.run_in_executor`, called with that method and its arguments."""


class LoopHost:
    """Wraps an event loop's methods, to route each pass's callbacks to that pass's `Lane`.

    Each `enter` needs a `leave`.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._guests = 0
        self._added: dict[str, object] = {
            _HOST: self,
            "call_soon": self._call_soon,
            "call_at": self._call_at,
            "call_later": self._call_later,
            "create_future": self._create_future,
            "create_task": self._create_task,
            "run_in_executor": self._run_in_executor,
            "time": self._time,
        }
        # Save the methods that other tools have already patched onto this loop instance.
        attributes = vars(loop)
        self._covered = {name: attributes[name] for name in self._added if name in attributes}
        # `_own` provides the loop's unwrapped methods. They are looked up for each call, because a
        # tool may patch the loop's class at any time.
        self._own = type(loop)
        if self._covered:
            covered_class = _CoveredClass(type(loop), self._covered)
            # `_CoveredClass` forwards every attribute to the loop's class.
            self._own = cast("type[asyncio.AbstractEventLoop]", covered_class)
        attributes.update(self._added)

    @classmethod
    def enter(cls, loop: asyncio.AbstractEventLoop) -> LoopHost:
        """Returns the host of a loop, which stays wrapped until `leave`."""
        if not hasattr(loop, "__dict__"):
            raise Misconfigured(
                f"workflows cannot run on {type(loop).__name__}, which accepts no attributes: "
                "use a subclass of it that is written in Python"
            )
        host: LoopHost = vars(loop).get(_HOST) or cls(loop)
        host._guests += 1
        return host

    @staticmethod
    def wraps(loop: asyncio.AbstractEventLoop) -> bool:
        """Returns whether a pass runs on a loop, or is cached there."""
        return _HOST in getattr(loop, "__dict__", ())

    def leave(self) -> None:
        """Restores the loop if this was the loop's last pass.

            loop.create_task = traced(loop.create_task)  # a tool does this while a pass runs

        To restore that method would remove the tool's wrapper, so both wrappers stay.
        Test: `test_the_wrappers_of_other_tools_keep_working`.
        """
        self._guests -= 1
        if self._guests:
            return
        attributes = vars(self._loop)
        for name, added in self._added.items():
            if attributes.get(name) is not added:
                continue  # another tool has wrapped the wrapper, which now passes everything on
            if name in self._covered:
                attributes[name] = self._covered[name]
            else:
                del attributes[name]
        self._added.clear()  # the wrappers are bound methods, which would form a reference cycle

    def _lane_of_branch(self) -> LoopGuest | None:
        """Returns the lane if the caller is a branch of a workflow function."""
        lane = guest.get()
        if lane is None or lane.host is not self:
            return None
        return lane if lane.runs_branch() else None

    def true_time(self) -> float:
        """Returns the time of the loop's own clock."""
        return self._own.time(self._loop)

    # The wrappers. The whole application calls them, so they pass a call on in a single frame.

    def _time(self) -> float:
        now = self._own.time(self._loop)
        if guest.get() is None or (lane := self._lane_of_branch()) is None:
            return now
        return now + lane.ahead

    def _run_in_executor(self, executor: object, func: Function, *args: object) -> object:
        # The cast lets any object pass as the executor.
        own = cast("Function", partial(self._own.run_in_executor, self._loop))
        around = around_executor.get()
        return own(executor, func, *args) if around is None else around(own, executor, func, *args)

    def _call_soon(
        self, callback: Function, *args: object, context: Context | None = None
    ) -> object:
        lane = guest.get() if context is None else context.get(guest)
        if lane is None or lane.host is not self:
            return self._own.call_soon(self._loop, callback, *args, context=context)
        return lane.call_soon(callback, args, context)

    def _call_at(
        self, when: float, callback: Function, *args: object, context: Context | None = None
    ) -> object:
        own = self._own.call_at
        if guest.get() is None or (lane := self._lane_of_branch()) is None:
            return own(self._loop, when, callback, *args, context=context)
        if context is None:
            return lane.call_at(when, callback, args, copy_context())
        if context.get(guest) is lane:
            return lane.call_at(when, callback, args, context)
        # A branch calls `loop.call_later(1, ping, context=Context())`. That timer belongs to the
        # loop, not to the lane. A replay may have moved the branch's clock ahead, so subtract that
        # offset, or the timer would fire late.
        # Test: `test_only_branches_see_the_clock_that_a_replay_has_put_ahead`.
        # Run in an empty context, because the loop's method calls other methods that are wrapped.
        return Context().run(own, self._loop, when - lane.ahead, callback, *args, context=context)

    def _call_later(
        self, delay: float, callback: Function, *args: object, context: Context | None = None
    ) -> object:
        if guest.get() is None or self._lane_of_branch() is None:
            return self._own.call_later(self._loop, delay, callback, *args, context=context)
        return self._call_at(self._time() + delay, callback, *args, context=context)

    def _create_future(self) -> object:
        lane = guest.get()
        if lane is not None and lane.when_shielding is not None and is_called_by_shield():
            lane.when_shielding()
        return self._own.create_future(self._loop)

    def _create_task(self, coro: Coroutine[object, object, object], **options: object) -> object:
        # Its keyword arguments depend on the Python version.
        create = cast("Function", self._own.create_task)
        if guest.get() is None or (lane := self._lane_of_branch()) is None:
            return create(self._loop, coro, **options)
        return lane.create_branch(coro, partial(create, self._loop, coro, **options))


class _CoveredClass:
    """A proxy for a loop's class, which prefers the methods that tools set on the instance."""

    def __init__(self, kind: type, covered: Mapping[str, Function]) -> None:
        self._kind = kind
        vars(self).update({name: partial(_call_bound, one) for name, one in covered.items()})

    def __getattr__(self, name: str) -> object:
        return getattr(self._kind, name)


def _call_bound(method: Function, _loop: object, /, *args: object, **options: object) -> object:
    return method(*args, **options)
