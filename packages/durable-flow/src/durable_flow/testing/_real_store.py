"""Lets a crash test apply SQL effects and ORM steps on a real store.

The workflow's records stay in memory, where the clock can jump. Each effect commits on the real
store as it would in production, with a record in a scratch workflow that is deleted afterwards.
"""

import itertools
import uuid
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from datetime import timedelta
from functools import partial
from typing import Never, cast

import durable_core
from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryCheckpointer, MemoryDurable, MemoryEffect
from durable_core.backend.urls import StoreUrl
from durable_core.contract import CheckpointCodec, Client, Durable, Guest, Host, Pass, Recorded
from durable_core.errors import Misconfigured
from durable_flow.testing._interceptor import InterceptedTransaction
from durable_flow.testing._io.origins import allow_io_below

type NewStore = Callable[[ManualClock], MemoryDurable]
type RealStore = StoreUrl | Durable[Never]

_LONG = timedelta(days=1)

allow_io_below(__name__)  # I/O on the real store is allowed, since the test has asked for it


@asynccontextmanager
async def stores_for[Encoded](
    real: RealStore | None, codec: CheckpointCodec[Encoded] | None
) -> AsyncGenerator[NewStore]:
    """Yields what makes the memory store for each run of a crash test."""
    if real is None:
        yield lambda clock: MemoryDurable(clock=clock, codec=codec)
        return
    async with AsyncExitStack() as stack:
        given: object = real
        if not hasattr(given, "checkpointer"):
            opening = durable_core.open(cast("StoreUrl", real), codec=codec)
            real = await stack.enter_async_context(opening)
        # `real` is a store by now: it was open already, or has just been opened.
        real = cast("Durable[Never]", real)
        workflow = f"crash_everywhere/{uuid.uuid4()}"
        holder = await real.checkpointer.claim(workflow, _LONG, _LONG)
        assert holder is not None  # the id is new, so nobody else has claimed it
        stack.push_async_callback(real.delete, workflow)
        # The real store gets the workflow's effects, whatever their type.
        scratch = _Scratch(cast("Durable[object]", real), holder)
        yield lambda clock: _ForwardingStore(scratch, clock, codec)


class _Scratch:
    """The scratch workflow on the real store. Each effect has a key of its own there."""

    def __init__(self, store: Durable[object], holder: Pass) -> None:
        self.store = store
        self.holder = holder
        self._numbers = itertools.count(1)

    def new_key(self, key: str) -> str:
        return f"{key[:100]} ({next(self._numbers)})"

    async def transact(self, key: str, effect: object) -> object:
        return await self.store.checkpointer.transact(self.holder, self.new_key(key), effect)


class _ForwardingGuest:
    def __init__(self, guest: Guest, scratch: _Scratch) -> None:
        self._guest = guest
        self._scratch = scratch

    def joined(self, connection: object, /) -> Client:
        return self._guest.joined(connection)

    async def apply(
        self, connection: object, holder: Pass, key: str, work: Callable[[], Awaitable[object]], /
    ) -> Recorded:
        scratch = self._scratch
        return await self._guest.apply(connection, scratch.holder, scratch.new_key(key), work)


class _ForwardingCheckpointer(MemoryCheckpointer):
    scratch: _Scratch

    async def transact(self, holder: Pass, key: str, effect: MemoryEffect, /) -> object:
        # A crash test wraps the effect of every `run.transact`.
        assert isinstance(effect, InterceptedTransaction)
        value = await effect.effects.run(key, partial(self.scratch.transact, key, effect.original))
        effect.effects.returned.append(key)
        return await super().transact(holder, key, lambda _data: value)


class _ForwardingStore(MemoryDurable):
    def __init__[Encoded](
        self, scratch: _Scratch, clock: ManualClock, codec: CheckpointCodec[Encoded] | None
    ) -> None:
        super().__init__(clock=clock, codec=codec)
        checkpointer = _ForwardingCheckpointer(self.memory, codec=codec, home=self._home)
        checkpointer.scratch = scratch
        self._checkpointer = checkpointer
        self._scratch = scratch

    async def guest(self, /) -> Guest:
        real = self._scratch.store
        if not isinstance(real, Host):
            raise Misconfigured(f"{type(real).__name__} cannot commit with the writes of an ORM")
        return _ForwardingGuest(await real.guest(), self._scratch)

    async def wait_for_guests(self, workflow: str, /) -> None:
        """Returns at once: the records that count are in memory."""
