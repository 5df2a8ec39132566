"""Checks an interrupted `finish_with`. A store may decline the call, so `_trials` cannot."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import timedelta

from durable_conformance._suite._common import begun
from durable_conformance._suite._trials import settling_time
from durable_conformance._support.context import LONG, NOW, Bench
from durable_conformance._support.expect import holds, same
from durable_conformance._support.protocols import has_finisher
from durable_core.contract import Durable, Finisher, Turn
from durable_core.keys import INPUT, OUTCOME

_KEY = "run"
_ABSENT, _WHOLE = [INPUT], [INPUT, _KEY, OUTCOME]


@dataclass
class LastStep:
    """One call of `finish_with`, on a workflow of its own.

    Attributes:
        wait: For how long an abandoned call may still lock the wakeup.
        reply: `None` unless the call has returned.
    """

    store: Finisher
    turn: Turn
    wait: timedelta
    reply: bool | None = None

    @classmethod
    async def prepare(cls, bench: Bench, count: int) -> Sequence[LastStep]:
        """Begins `count` turns, or none if the store lacks `Finisher`. Nothing else may be due."""
        if not has_finisher(store := bench.durable):
            return []
        # A wait would never end under a manual clock.
        wait = NOW if bench.manual else settling_time()
        return [cls(store, await begun(bench), wait) for _ in range(count)]

    async def run(self) -> None:
        """Calls `finish_with`."""
        self.reply = await self.store.finish_with(self.turn, _KEY, 1, "done", took=LONG)

    async def judge(
        self, observer: Durable[object], when: str, *, keeps_turns: bool = True
    ) -> None:
        """Checks that the records, the claim and the delivery have all changed, or none has.

        A commit may still land meanwhile, so the records are read before and after the rest.
        Whatever else is due is taken, and left alone.
        """
        what = f"finish_with {when}"
        had_finished = await self._has_finished(observer, what)
        if self.reply is not None:
            same(had_finished, self.reply, f"whether {what} has finished, by its reply")
        if not keeps_turns:
            return
        is_held = await observer.checkpointer.claim(self.turn.holder.workflow, LONG, LONG) is None
        is_taken = await self._is_still_taken(observer)
        if had_finished == await self._has_finished(observer, what):
            promised = (not had_finished, not had_finished)
            same((is_held, is_taken), promised, f"whether {what} leaves the claim and the delivery")

    async def _has_finished(self, observer: Durable[object], what: str) -> bool:
        keys = list(await observer.checkpointer.load(self.turn.holder.workflow))
        holds(keys in (_ABSENT, _WHOLE), f"{what} leaves both records or neither", keys)
        return keys == _WHOLE

    async def _is_still_taken(self, observer: Durable[object]) -> bool:
        """Returns whether the delivery is unacknowledged: only then can `wake_at` requeue it."""
        delivery = self.turn.delivery
        await observer.scheduler.wake_at(delivery, delivery.due)
        while taken := await observer.scheduler.next_delivery(self.wait):
            if taken.workflow == delivery.workflow:
                return True
        return False
