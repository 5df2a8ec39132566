"""Variations of a run: late or early signals, steps that end in reverse, and brief outages."""

from asyncio.tasks import sleep
from collections.abc import Awaitable, Callable, Mapping
from enum import Enum

from durable_conformance.memory import MemoryEffect
from durable_flow.testing._effects import Branch, Effects, KnownEffects, RealEffects

_TURNS = 5  # event loop iterations between two steps that are to end one after the other
_MOST_TURNS = 150


class Variation(Enum):
    """How a run differs from the first one. The value is the phrase for messages."""

    LATE_ANSWERS = "with each answer after the next deadline"
    EARLY_ANSWERS = "with all answers there from the start"
    REVERSED = "with parallel steps ending in reverse order"
    OUTAGE = "with a step that raises once"
    CANCEL_IN_STEP = "cancelled while a step runs"
    CANCEL_BEFORE_RETRY = "cancelled while a step waits for its retry"
    ARRIVAL = "with an answer that arrives while a step runs"


class VariedEffects(KnownEffects):
    """The step results for a run with other timing.

    `late` are the results of the steps that the first run did not wait for.

    A step that has never run does so only with `explores`, because the test that calls
    `crash_everywhere` may count what its steps did.
    """

    def __init__(
        self, before: RealEffects, late: Mapping[str, object], *, is_reversed: bool, explores: bool
    ) -> None:
        super().__init__(before)
        self._late, self._is_reversed, self._explores = late, is_reversed, explores

    def may_run(self, key: str) -> bool:
        """Returns whether the step has a known result, or may be run to get one."""
        made = self._before.attempts.get(key)
        return (
            self._explores
            or key in self._late
            or (made is not None and made[-1].kind != "unfinished")
        )

    async def _result(self, key: str, effect: Callable[[], Awaitable[object]]) -> object:
        if self._is_reversed:
            for _ in range(min(_TURNS * self._overtaken_by(key), _MOST_TURNS)):
                await sleep(0)
        return self._late[key] if key in self._late else await super()._result(key, effect)

    def _overtaken_by(self, key: str) -> int:
        """Returns how many steps must end before this one, to reverse the order.

        Those are the steps that ended later in the first run, and had begun when this one ended.
        """
        ended = self._before.ended
        if key not in ended:
            return 0
        records = self._before.attempts[key][-1].ended or 0
        others = (
            made[-1]
            for other, made in self._before.attempts.items()
            if ended.get(other, len(ended)) > ended[key]
        )
        return sum(attempt.began <= records for attempt in others)


class CancellingEffects(KnownEffects):
    """Calls `cancel` during the first attempt of one step, which then ends as usual."""

    def __init__(self, before: RealEffects, step: str) -> None:
        super().__init__(before)
        self._step = step
        self.cancel: Callable[[], Awaitable[None]] | None = None

    async def _result(self, key: str, effect: Callable[[], Awaitable[object]]) -> object:
        if key == self._step and self.cancel is not None:
            cancel, self.cancel = self.cancel, None
            await cancel()
        return await super()._result(key, effect)


class Outage(ConnectionError):
    """What a step raises once, as it would in a brief outage of a service."""


class OutageEffects(KnownEffects):
    """The first attempt of one step raises `Outage`, and has no effect."""

    def __init__(self, before: RealEffects, step: str) -> None:
        super().__init__(before)
        self._step: str | None = step

    def ask(self, key: str, branch: Branch) -> None:
        """Notes a call. No failure counts as `passed_over`: in this run the engine records them."""
        Effects.ask(self, key, branch)

    async def _result(self, key: str, effect: Callable[[], Awaitable[object]]) -> object:
        self._raise_once(key)
        return await super()._result(key, effect)

    def _applied(self, key: str, effect: MemoryEffect, data: dict[str, object]) -> object:
        self._raise_once(key)
        return super()._applied(key, effect, data)

    def _raise_once(self, key: str) -> None:
        if key == self._step:
            self._step = None
            raise Outage(f"crash_everywhere lets step {key!r} raise once")
