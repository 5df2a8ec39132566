"""Reports each call to a memory store, before the store gets it and after it has done it."""

import asyncio
import functools
import inspect
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Literal

from durable_conformance.testing import MemoryDurable
from durable_core import DurableError

CLIENT = "client"

_UNRELATED = {"announce", "describe", "now", "watch", "withdraw"}  # they carry no workflow's state
_POLLS = {"begin", "next_delivery"}  # they count only when they return work


@dataclass(frozen=True)
class Point:
    """A moment at which a call can be held back."""

    side: Literal["before", "after"]
    method: str
    caller: str
    workflow: str = ""
    key: str = ""

    def __str__(self) -> str:
        arguments = ", ".join(filter(None, [self.workflow, self.key]))
        return f"{self.side} {self.method}({arguments}) of {self.caller}"


class Connection:
    """Intercepts the calls of one client or worker, which has a store object of its own."""

    def __init__(
        self, store: MemoryDurable, caller: str, reach: Callable[[Point], Awaitable[None]]
    ) -> None:
        self.is_cut = False
        self._caller = caller
        self._reach = reach
        self._inside: set[asyncio.Task] = set()  # what the store calls on itself is no round trip
        for part in store, store.checkpointer, store.scheduler:
            for name in _methods_of(type(part)):
                setattr(part, name, functools.partial(self._call, name, getattr(part, name)))

    async def _call(self, name: str, method, /, *args, **options):
        if asyncio.current_task() in self._inside:
            return await method(*args, **options)
        if name in _POLLS:
            work = await self._send(method, args, options)
            if work:
                await self._report("after", name, work[:1] if name == "begin" else [work])
            return work
        await self._report("before", name, args)
        try:
            reply = await self._send(method, args, options)
        except DurableError:  # a refusal can be late too
            await self._report("after", name, args)
            raise
        await self._report("after", name, args)
        return reply

    async def _send(self, method, args, options):
        if self.is_cut:
            raise ConnectionError(f"{self._caller} is dead")
        task = asyncio.current_task()
        self._inside.add(task)
        try:
            return await method(*args, **options)
        finally:
            self._inside.discard(task)

    async def _report(self, side, name: str, args) -> None:
        if not self.is_cut:
            await self._reach(Point(side, name, self._caller, *map(_name_in, args[:2])))


@functools.cache
def _methods_of(kind: type) -> list[str]:
    names = [name for name, _ in inspect.getmembers(kind, inspect.iscoroutinefunction)]
    return [name for name in names if not name.startswith("_") and name not in _UNRELATED]


def _name_in(argument: object) -> str:
    """Returns a string itself, or the workflow of a turn, a claim or a delivery."""
    holder = getattr(argument, "holder", argument)
    name = getattr(holder, "workflow", holder)
    return name if isinstance(name, str) else ""
