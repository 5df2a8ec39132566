"""Holds a call at each `await` while other clients ("rivals") act. Redundant tries are skipped."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import product

from durable_conformance._suite._contests import all_rivals_of, removals_of, rivals_of
from durable_conformance._suite._interrupting import Path, hold_at, intruding
from durable_conformance._suite._plays import Stage
from durable_conformance._suite._rival_turns import Rival, a_new_run, name_of
from durable_conformance._suite._rivals import a_deletion, a_message, a_takeover, the_same_call
from durable_conformance._suite._serial_orders import Judge, Seen, make_moves
from durable_conformance._suite._subjects import HUGE, Subject
from durable_conformance._suite._writes import TAKES
from durable_conformance._support.context import Bench

_OF_A_VALUE = (the_same_call, a_takeover, a_new_run, a_message)
_MOST_OPEN_WAITS = 4  # at how many of a call's lock-free waits each further rival runs
_OF_A_SHORT_CALL, _ON_A_SERVER = 2, 8  # how many further tries are sampled at random
_OPTIONAL = ("STR-", "PLC-")  # the clauses of streams and slots, which the engine does not need


def likely_rivals_on(bench: Bench, path: Path) -> list[Rival]:
    """Returns a call's likely rivals, or fewer if it suspends as it does with a smaller value."""
    # The long history takes a single request, so there is no gap between pages to test.
    if path.subject.scene == "long" and len(path.waits) == 1:
        return []
    rivals = rivals_of(bench, path.subject)
    # Huge values are the slowest, so they get a single rival.
    if path.subject.size == HUGE and not path.is_simulated and not bench.long:
        return [one for one in rivals if one is the_same_call]
    if path.is_known and not bench.long:
        return [one for one in rivals if one in _OF_A_VALUE]
    return rivals


@dataclass
class Meetings:
    """The races of one call. Further rivals run only at waits where a first one was not blocked."""

    bench: Bench
    path: Path
    judge: Judge
    _open_waits: set[int] = field(default_factory=set[int])  # the waits without a lock

    async def hold(self) -> None:
        """Runs the races, and checks their outcomes."""
        bench, path = self.bench, self.path
        first = self._first_rivals()
        for rival, wait in path.some(bench, list(product(first, path.waits))):
            await self._check(rival, wait)
        for rival, wait in self._further_plays(first):
            await self._check(rival, wait)

    def _first_rivals(self) -> list[Rival]:
        subject = self.path.subject
        if not (subject.earlier or subject.is_contested):
            return likely_rivals_on(self.bench, self.path)
        return [] if self.path.is_plain and not self.bench.long else [a_new_run]

    def _further_plays(self, first: Sequence[Rival]) -> Sequence[tuple[Rival, int]]:
        """Returns the remaining (rival, wait) pairs, or a sample of them.

        A required call of the checkpointer or scheduler that makes several requests gets all.
        """
        path, subject = self.path, self.path.subject
        rivals = [one for one in self._further_rivals() if one not in first]
        if self.bench.long:
            return list(product(rivals, path.waits))
        waits = sorted(self._open_waits)
        plays = [(one, wait) for one in rivals for wait in self._sample(waits, _MOST_OPEN_WAITS)]
        is_required = subject.is_of_a_half and not subject.row.clause.startswith(_OPTIONAL)
        if not path.is_simulated and not is_required:
            return self._sample(plays, _ON_A_SERVER)
        # A simulated call with one wait may still have read before it, so some get all rivals.
        if path.is_short and (subject.earlier or not is_required):
            return self._sample(plays, _OF_A_SHORT_CALL)
        return plays

    def _further_rivals(self) -> Sequence[Rival]:
        bench, path, subject = self.bench, self.path, self.path.subject
        if path.is_plain and not bench.long:
            return []
        if not subject.size:
            return all_rivals_of(bench, subject)
        if not subject.earlier:
            return []
        # A store may keep the earlier writer's large value apart, and read it in a later request.
        is_apart = bench.long or not path.is_known
        return list(removals_of(bench, subject)) if is_apart else [a_deletion]

    def _sample[T](self, items: Sequence[T], most: int) -> Sequence[T]:
        return items if len(items) <= most else self.bench.random.sample(items, most)

    async def _check(self, rival: Rival, wait: int) -> None:
        async def run(stage: Stage) -> Seen:
            seen = await meet(self.path.subject, rival, wait, stage)
            if seen.was_alone:
                self._open_waits.add(wait)
            return seen

        how = f"with {name_of(rival)} after await number {wait} of the call"
        await self.judge.check(self.path.subject, rival, how, run)


async def meet(subject: Subject, rival: Rival, wait: int, stage: Stage) -> Seen:
    """Holds a call after its `wait`-th suspension, while a rival makes its calls."""
    async with stage.play(subject) as play:
        moves = partial(make_moves, play, rival)
        async with intruding(moves, slowness=stage.slowness) as intruder:
            await hold_at(wait, play.call(), intruder)
        is_one_step = subject.is_of_a_half and intruder.was_alone
        return Seen(
            await play.outcome(),
            is_atomic=stage.bench.description.co_commits or is_one_step,
            # A take may skip a workflow that the rival has locked.
            may_be_absent=subject.method in TAKES and not play.answer,
            brought=play.brought,
            was_alone=intruder.has_interrupted,
        )
