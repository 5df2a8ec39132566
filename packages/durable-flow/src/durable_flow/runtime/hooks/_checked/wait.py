"""Checks what the `look` function that a library gives to `Waits.call` returns."""

from collections.abc import Awaitable, Callable
from contextlib import AbstractContextManager

from durable_flow.runtime.hooks._checked.answers import Answers
from durable_flow.runtime.hooks.note import Notes
from durable_flow.runtime.hooks.wait import Found, Pause, Waits


class CheckedWaits:
    """Implements `Waits` by wrapping the engine's wait hook with checks."""

    def __init__(self, waits: Waits, notes: Notes) -> None:
        self._waits = waits
        self._notes = notes

    async def call(
        self, key: str, look: Callable[[], Awaitable[Found | Pause]], /, *, other: str = ""
    ) -> object:
        answers = Answers(self._notes.workflow, key)

        async def checked_look() -> Found | Pause:
            asked_at = self._notes.claim.now()
            seen = _checked(answers, await look())
            if isinstance(seen, Pause):
                has_come = seen.record is not None and seen.record in self._notes
                answers.count_round(None if has_come else seen.wait, asked_at)
            return seen

        return await self._waits.call(key, checked_look, other=other)

    @property
    def is_isolated(self) -> bool:
        return self._waits.is_isolated

    def parsing(self, result: object, /) -> AbstractContextManager[None]:
        return self._waits.parsing(result)


def _checked(answers: Answers, seen: object) -> Found | Pause:
    if isinstance(seen, Pause):
        answers.check_wait(seen.wait, "the wait of the Pause", seen.record)
    elif not isinstance(seen, Found):
        raise answers.wrong_type(seen, "a Found or a Pause", "the result of the look")
    elif seen.cause is not None and not isinstance(seen.cause, str):
        answers.check_moment(seen.cause, "the cause")
    return seen
