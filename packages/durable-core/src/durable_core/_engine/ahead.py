"""Stops changed code that has left the recorded path, before it acts.

    await run.step("charge card", charge)  # was called "charge", and is recorded

A result *lies ahead* if the replay has not reached it, and has reached no step with a later record.
A removed step is therefore passed as soon as a later one is replayed.
"""

from collections.abc import Collection

from durable_core import keys
from durable_core._engine.records import Halted, Records
from durable_core.errors import Unreached


class Ahead[E]:
    """Knows how far a replay has got in its history."""

    def __init__(self, records: Records[E]) -> None:
        self._records = records
        self._positions: dict[str, int] = {}  # by call, while it may lie ahead; the last one first
        self._passed = self._passing = -1
        self._has_asked = False

    def note_history(self) -> None:
        """Takes the records with which the pass begins."""
        for position, key in reversed(list(enumerate(self._records.values))):
            if key.startswith(keys.FAILED) or not (keys.is_reserved(key) or key == keys.INPUT):
                self._positions.setdefault(keys.call_of(key), position)

    def reach(self, steps: Collection[str]) -> None:
        """Notes the next step, or those of a gather, which do not pass each other."""
        self._passed = max(self._passed, self._passing)
        self._passing = max((self._positions.pop(step, -1) for step in steps), default=-1)

    def forget(self, key: str) -> None:
        """Notes that a record is the answer to a wait."""
        self._positions.pop(key, None)

    async def first(self) -> str | None:
        """Returns the step whose result lies ahead, if there is one."""
        if self._candidates() and not self._has_asked:
            # Only `took` tells a step's result from an answer that came before its wait.
            for key, written in (await self._records.history()).items():
                if written.took is None and not keys.is_reserved(key):
                    self.forget(key)
            self._has_asked = True
        return next(reversed(self._candidates()), None)

    async def check(self, at: str) -> None:
        """Ends the pass as a failed attempt if a result lies ahead."""
        if (step := await self.first()) is not None:
            raise Halted(Unreached(self._records.workflow, step, at))

    def _candidates(self) -> list[str]:
        found = [call for call, position in self._positions.items() if position > self._passed]
        if not found:
            self._positions.clear()  # so that each new step costs nothing here
        return found
