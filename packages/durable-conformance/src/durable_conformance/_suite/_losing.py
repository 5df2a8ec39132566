"""Makes the server lose the end of a history while a call is in flight, and judges the pass."""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace

from durable_conformance._models.programs.calls import Row
from durable_conformance._models.programs.examples import Scene
from durable_conformance._models.programs.table import AFTER_A_LOSS
from durable_conformance._suite._interrupting import intruding
from durable_conformance._suite._lossy_connection import Line
from durable_conformance._suite._plays import Play
from durable_conformance._suite._subjects import Subject, subjects_of
from durable_conformance._suite._writes import TAKES
from durable_conformance._support.context import LONG, Bench
from durable_conformance._support.expect import fenced, same
from durable_conformance._support.suspensions import Waits
from durable_core.contract import Durable, Pass
from durable_core.errors import Fenced
from durable_core.keys import OUTCOME

SEEN = "seen"

_BARRIER = "barrier"
_REMOVALS = ("delete", "checkpointer.discard")  # these calls leave no record to lose
_REPLACED: tuple[Scene, ...] = (
    *("released", "taken over", "due", "waiting", "asking"),
    *("failed", "finished", "deleted", "long", "filled"),
)


def beside_a_pass(bench: Bench, is_wanted: Callable[[Row], bool]) -> list[Subject]:
    """Returns the store's example calls, each set up so that a pass is running."""
    subjects = (
        replace(one, scene="running") if one.scene in _REPLACED else one
        for one in subjects_of(bench, is_wanted)
        if one.method not in (*_REMOVALS, *TAKES)
    )
    return list({str(one): one for one in subjects}.values())


class Loss:
    """Makes the server lose one record of a play's workflow, and all later ones.

    Attributes:
        left: The keys that remain, if the loss happened while the pass had its claim.
        has_taken_more: Whether the loss also removed a record that the call had added.
    """

    def __init__(self, play: Play, key: str = SEEN) -> None:
        self.left: list[str] | None = None
        self.has_taken_more = False
        self._play = play
        self._key = key

    async def happen(self) -> None:
        """Loses the records, unless the pass has ended: the harness cannot undo an end."""
        on = self._play.rival
        keys = await self._keys()
        if self._key not in keys or not await self._is_running(keys):
            return
        position = keys.index(self._key)
        await on.bench.harness.lose_records(on.bench.at, on.workflow, len(keys) - position)
        left = await self._keys()
        # Otherwise a commit came in between, and the loss is not judged.
        if left == keys[:position] and await self._is_running(left):
            self.left = left
            self.has_taken_more = bool(set(keys[position:]) - {self._key, _BARRIER})

    async def happen_at(
        self, wait: int, call: Callable[[], Awaitable[object]], wire: Line | None = None
    ) -> None:
        """Makes a call, and loses the records after its `wait`-th suspension.

        A real failover ends each open transaction, but the harness need not. To imitate it, nothing
        is lost while the call has a lock, a write before the loss makes an optimistic transaction
        conflict, and `wire` drops the connection afterwards.
        """
        on, waits = self._play.rival, Waits()

        async def happen() -> None:
            await on.records.supply(on.workflow, _BARRIER, None)
            if intruder.was_alone:
                with suppress(Exception):  # a restart in flight may have removed the records
                    await self.happen()

        async def make(drop: Callable[[], object]) -> None:
            async def after_each() -> None:
                if waits.count == wait:
                    await intruder.let_in()
                    drop()

            await waits.follow(call(), after_each)

        async with intruding(happen) as intruder:
            await (wire.cut(make) if wire else make(lambda: None))
        if not intruder.was_alone:
            self.left = None

    async def _keys(self) -> list[str]:
        on = self._play.rival
        return list(await on.records.history(on.workflow))

    async def _is_running(self, keys: list[str]) -> bool:
        on = self._play.rival
        return OUTCOME not in keys and await on.records.claim(on.workflow, LONG, LONG) is None


def check_refusal(play: Play, what: str) -> None:
    """Checks that the call was refused in the way that CKP-FOOTING specifies."""
    refusal = AFTER_A_LOSS[play.subject.method]
    same(play.answer, Fenced.__name__ if refusal is Fenced else refusal, f"the answer of {what}")


async def check_no_change(play: Play, loss: Loss, what: str) -> None:
    """Checks that a call which CKP-FOOTING refuses has changed nothing since the loss."""
    on = play.rival
    same(list(await on.records.history(on.workflow)), loss.left, f"the keys after {what}")
    if play.subject.is_of_a_half or on.bench.description.co_commits:
        same(await on.records.claim(on.workflow, LONG, LONG), None, f"a claim after {what}")
    if not loss.has_taken_more:
        for other in play.neighbours:
            same(await on.records.load(other), {}, f"a filed workflow after {what}")
        if play.subject.method == "checkpointer.transact" and on.bench.description.undoes:
            same(await on.bench.effects.applied(on.workflow), 0, f"the effects of {what}")


async def check_fenced(store: Durable[object], holder: Pass, what: str) -> None:
    """Checks that the next record of a pass is fenced."""
    await fenced(store.checkpointer.record(holder, "next", 1), f"a record after {what}")
