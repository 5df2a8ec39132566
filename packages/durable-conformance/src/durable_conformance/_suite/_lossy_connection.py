"""Loses each reply of a call in turn. With transactions, the reply that matters is the last."""

from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, suppress
from typing import cast

from durable_conformance._support.context import Bench
from durable_conformance._support.expect import Broken, NotApplicable, NotShown, answers
from durable_conformance._support.suspensions import MOST_WAITS, act_at
from durable_conformance.harness import Wire
from durable_core.contract import Durable
from durable_core.parsing import signature_of


class Unanswered(Exception):
    """The store has raised after a lost reply, and so has left the retry to its caller."""


class Line:
    """A store behind a connection that loses replies.

    Attributes:
        has_lost: Whether the last call has lost a reply. If not, it has no later reply to lose.
        has_declined: Whether the store raised when a first reply was lost, as its harness allows.
    """

    def __init__(self, durable: Durable[object], wire: Wire, *, must_repeat: bool = True) -> None:
        self.durable = durable
        self.has_lost = False
        self.has_declined = False
        self._wire = wire
        self._must_repeat = must_repeat
        self._lose_reply: Callable[..., None] = wire.lose_reply
        self._counts_requests = "nth" in signature_of(wire.lose_reply).parameters

    @property
    def lost(self) -> int:
        """How many replies were lost."""
        return self._wire.lost

    def positions(self) -> Iterator[int]:
        """Yields 0, 1, 2… as positions of the reply to lose, until a call has lost none."""
        for position in range(MOST_WAITS):
            yield position
            if not self.has_lost:
                return

    async def lossy[T](self, call: Awaitable[T], what: str, position: int = 0) -> T:
        """Makes a call that the store must retry if its first reply is lost.

        Raises: `Unanswered`, if the store raises at a later `position`, or need not retry.
        """
        try:
            answer = await self.attempt(call, what, position)
        except Unanswered as raised:
            if position:
                raise
            if not self._must_repeat:
                self.has_declined = True
                raise
            promised = f"{what}, whose first reply was lost: answers"
            raise Broken(promised, repr(raised.__cause__)) from raised.__cause__
        if not (self.has_lost or position):
            raise NotShown(f"no reply was lost during {what}")
        return answer

    async def attempt[T](self, call: Awaitable[T], what: str, position: int) -> T:
        """Makes a call, and loses the reply that follows `position` requests.

        If the harness cannot count requests, the call's suspensions are counted.

        Raises: `Unanswered`.
        """
        lost = self._wire.lost
        is_armed = False

        def arm(**options: int) -> None:
            nonlocal is_armed
            is_armed = True
            self._lose_reply(**options)

        async def make() -> T:
            if position == 0:
                arm()
            elif self._counts_requests:
                arm(nth=position + 1)
            else:
                return await act_at(position - 1, call, arm)
            return await call

        async def outcome() -> T | Exception:
            try:
                return await make()
            except Exception as error:
                if isinstance(error, Broken) or self._wire.lost == lost:
                    raise
                return error

        answer = await answers(outcome(), f"{what}, with a lost reply", times=3)
        self.has_lost = self._wire.lost > lost
        if is_armed and not self.has_lost:
            await self._disarm(lost, position + 1)
        if isinstance(answer, Exception):
            raise Unanswered from answer
        return answer

    async def cut(self, make: Callable[[Callable[[], None]], Awaitable[object]]) -> None:
        """Calls `make` with a function that loses the next reply, and ignores the error of that."""
        lost = self._wire.lost
        is_armed = False

        def arm() -> None:
            nonlocal is_armed
            is_armed = True
            self._lose_reply()

        try:
            await make(arm)
        except Exception as error:
            if isinstance(error, Broken) or self._wire.lost == lost:
                raise
        if is_armed and self._wire.lost == lost:
            await self._disarm(lost, 1)

    async def _disarm(self, lost: int, requests: int) -> None:
        """Uses up a pending loss of a reply, so that it does not hit the next call."""
        for _ in range(requests):
            with suppress(Exception):  # this call only exists to lose its reply
                await self.durable.checkpointer.append("spare", None)
            if self._wire.lost > lost:
                return


@asynccontextmanager
async def line(bench: Bench) -> AsyncGenerator[Line]:
    """Opens the datastore through a connection that loses replies.

    Raises: `NotApplicable`, if the store has declined to retry. That is raised only at the end,
        because such a store may still retry a commit, and do it wrong.
    """
    absent = bench.harness.absent
    async with bench.harness.wire(bench.at) as wire:
        opened = Line(
            cast("Durable[object]", wire.stores), wire, must_repeat="repeat" not in absent
        )
        try:
            yield opened
        except Unanswered:
            if not opened.has_declined:
                raise
    if opened.has_declined:
        raise NotApplicable(absent["repeat"], is_moot=True)
