"""A `Run` that reports every name that its body asks for, and hands over every effect."""

from __future__ import annotations

import asyncio
import functools
from collections.abc import Awaitable, Callable, Coroutine
from contextvars import ContextVar
from datetime import timedelta
from typing import TypeVar, TypeVarTuple
from weakref import ref

from durable_conformance.memory import MemoryEffect
from durable_conformance.testing._effects import Branch, Effects
from durable_core._engine.order import Ticket
from durable_core._engine.replay import Effect
from durable_core._engine.steps import Options
from durable_core._engine.suspension import Call
from durable_core._engine.threads import ReturnedLate
from durable_core.contract import Recorded, Wait
from durable_core.current import running
from durable_core.parsing import Parser
from durable_core.run import Run

T = TypeVar("T")
Ts = TypeVarTuple("Ts")

_branch: ContextVar[Branch | None] = ContextVar("durable_branch", default=None)


class ObservedRun(Run[MemoryEffect]):
    """The run of a pass; `effects` decides what its steps do."""

    def __init__(self, run: Run[MemoryEffect], effects: Effects) -> None:
        self.__dict__ = run.__dict__  # it shares all state with the engine's own run
        self._effects = effects

    def _doing(
        self, key: str, effect: Callable[[], Awaitable[object]]
    ) -> Callable[[], Awaitable[object]]:
        async def observed() -> object:
            return await self._effects.run(key, functools.partial(_in_time, effect))

        return observed

    async def transact(
        self, key: str, effect: MemoryEffect, returns: Parser[T], *, within: timedelta | None = None
    ) -> T:
        """As `Run.transact`."""
        return await super().transact(
            key, lambda data: self._effects.apply(key, effect, data), returns, within=within
        )

    async def _with_ticket(
        self, ticket: Ticket | None, key: str, work: Coroutine[object, object, T]
    ) -> T:
        try:
            return await super()._with_ticket(ticket, key, work)
        except asyncio.CancelledError:
            self._effects.losers.update(
                (key, *(part for part in self._calls.together if self._calls.whole_of(part) == key))
            )
            raise

    async def _stepped(
        self,
        call: Call,
        function: Effect[*Ts, object],
        args: tuple[*Ts],
        options: Options,
        parse: Parser[object],
    ) -> Recorded:
        await self._stop_unless_allowed(call)
        return await super()._stepped(call, function, args, options, parse)

    async def _transacted(
        self, call: Call, effect: MemoryEffect, within: timedelta | None
    ) -> Recorded:
        await self._stop_unless_allowed(call)
        return await super()._transacted(call, effect, within)

    async def _stop_unless_allowed(self, call: Call) -> None:
        if not self._effects.may_run(call.key):
            await self._calls.hold(call, Wait("value", call.key, None))

    def _take(
        self, key: str, what: object = None, given: object = None, allow_input: bool = False
    ) -> bool:
        self._effects.ask(key, _current_branch())
        return super()._take(key, what, given, allow_input=allow_input)


def observed(
    body: Callable[[Run[MemoryEffect]], Awaitable[T]], effects: Effects
) -> Callable[[Run[MemoryEffect]], Awaitable[T]]:
    """Returns the body, called with an `ObservedRun`."""

    async def called(run: Run[MemoryEffect]) -> T:
        _branch.set(Branch(asyncio.current_task(), None))
        seen = ObservedRun(run, effects)
        running.set(ref(seen))
        return await body(seen)

    return called


def _current_branch() -> Branch:
    task, branch = asyncio.current_task(), _branch.get()
    if branch is None or branch.task is not task:
        branch = Branch(task, branch)
        _branch.set(branch)
    return branch


async def _in_time(effect: Callable[[], Awaitable[object]]) -> object:
    try:
        return await effect()
    except ReturnedLate as late:
        return late.value
