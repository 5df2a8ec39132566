"""Lets async code use a store that belongs to another event loop."""

import asyncio
import inspect
from collections.abc import Awaitable, Callable
from functools import partial

from durable_flow._bridge.store_thread import StoreThread

_PARTS = ("checkpointer", "scheduler")
# The proxy hides these methods, because what they return is tied to the store's loop. Both are
# optional, and callers do without them.
_HIDDEN = ("step_turn", "watching")


class InOtherLoop:
    """A store, or a part of one, whose coroutines run in the event loop of a `StoreThread`."""

    def __init__(self, target: object, thread: StoreThread) -> None:
        self._target = target
        self._thread = thread

    def __getattr__(self, name: str) -> object:
        if name in _HIDDEN:
            raise AttributeError(name)
        member: object = getattr(self._target, name)
        if name in _PARTS:
            return InOtherLoop(member, self._thread)
        return partial(self._call, member) if callable(member) else member

    def _call(self, method: Callable[..., object], /, *args: object, **kwargs: object) -> object:
        value = method(*args, **kwargs)
        return self._await_there(value) if inspect.isawaitable(value) else value

    async def _await_there(self, awaitable: Awaitable[object]) -> object:
        return await asyncio.to_thread(self._thread.call, lambda _store: awaitable)
