"""Checks that a raced call ends as if it had run before, between or after its rival's calls.

The memory store gives the outcome of each such order. It is only one of many correct stores, so an
outcome that matches none is also compared with the same orders on the store under test, with small
values. That is sound, because the random programs check calls that run one at a time.
"""

from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Iterator, Mapping
from contextlib import AsyncExitStack, aclosing, asynccontextmanager
from dataclasses import dataclass, replace
from itertools import combinations_with_replacement
from typing import NamedTuple

from durable_conformance._models.programs.model import has_method
from durable_conformance._suite._plays import OTHER_DATA, Outcome, Play, Stage
from durable_conformance._suite._rival_turns import NOTHING, Rival
from durable_conformance._suite._subjects import Subject
from durable_conformance._suite._trials import settling_time
from durable_conformance._suite._writes import TAKES
from durable_conformance._support.context import LONG, Bench
from durable_conformance._support.expect import Broken, answers, checking, sequence
from durable_conformance._support.progress import note_late
from durable_conformance._support.suspensions import note_step
from durable_conformance.clock import ManualClock
from durable_conformance.harness import Effects, Harness, Opening
from durable_conformance.memory import Memory, MemoryDurable, MemoryEffect
from durable_core.errors import Fenced, shortened

_CONFIRMATIONS = 2
_MOST_REPEATS = 6  # how often a wrong outcome is retried, to get `_CONFIRMATIONS`
_PATIENT_HOLD = 5  # how long a retry holds the call, in units of `settling_time()`
_SLOT_TAKERS = ("checkpointer.enter", "acquire")
# The parts of an outcome that must each match some order, even if the call is not atomic.
_IN_ONE_STORE = ("answer", "the next answer", "records", "message keys rise")


class Order(NamedTuple):
    """One way to make the calls one at a time.

    Attributes:
        positions: After how many calls of the rival the call is made, for each time that it is.
        moves: How many calls the rival makes.
        passes_over: Whether the last of them is a take that leaves a locked workflow alone.
    """

    positions: tuple[int, ...]
    moves: int
    passes_over: bool


@dataclass(frozen=True)
class Seen:
    """The outcome of an interrupted call, and what it may be explained by.

    Attributes:
        is_atomic: Whether the call and each call of the rival had to be atomic.
        may_repeat: Whether the call may have been executed twice, with either result.
        may_be_absent: Whether it may not have been executed at all.
        brought: The records that came with a turn, if any did.
        was_alone: Whether the rival has made all its calls while the call was held.
    """

    outcome: Outcome
    is_atomic: bool = True
    may_repeat: bool = False
    may_be_absent: bool = False
    brought: object = None
    was_alone: bool = False


class _Counters(Effects[MemoryEffect]):
    def __init__(self, memory: Memory) -> None:
        self._memory = memory

    def add(self, counter: str, gives: object, /) -> MemoryEffect:
        def effect(data: dict[str, object]) -> object:
            data[counter] = int(str(data.get(counter, 0))) + 1
            return gives

        return effect

    async def applied(self, counter: str, /) -> int:
        return int(str(self._memory.data.get(counter, 0)))


class _Reference(Harness[MemoryEffect]):
    offers = frozenset({"clock", "effects", "streams", "places"})

    def __init__(self, clock: ManualClock) -> None:
        self._memory = Memory(clock)

    @asynccontextmanager
    async def open(self, at: Opening, /) -> AsyncGenerator[MemoryDurable]:
        yield MemoryDurable(memory=self._memory, queue=at.queue, lease=at.lease)

    def effects(self, at: Opening, /) -> _Counters:
        return _Counters(self._memory)


class Judge:
    """Compares raced calls with the same calls made one at a time, whose outcomes it caches."""

    def __init__(self, stage: Stage, reference: Stage) -> None:
        self._stage = stage
        self._reference = reference
        self._known: dict[tuple[bool, str, Rival, Order], tuple[Outcome, object]] = {}

    async def check(
        self, subject: Subject, rival: Rival, how: str, run: Callable[[Stage], Awaitable[Seen]]
    ) -> None:
        """Runs a race. A wrong outcome counts only if it recurs in retries with longer waits.

        If the rival ended while the call was held, only a retry of that kind can acquit the store.
        """
        with checking(subject.method):
            await self._check(subject, rival, f"{subject}, {how}", run)

    async def _check(
        self, subject: Subject, rival: Rival, what: str, run: Callable[[Stage], Awaitable[Seen]]
    ) -> None:
        first = await answers(run(self._stage), what, times=12)
        fault = await self._fault(self._stage, subject, rival, first, what)
        if fault is None:
            return
        stage = replace(self._stage, is_patient=True)
        if first.was_alone:
            hold = _PATIENT_HOLD * settling_time().total_seconds()
            stage = replace(stage, slowness=max(stage.slowness, hold))
        confirmations = 0
        for _ in range(_MOST_REPEATS):
            seen = await answers(run(stage), what, times=12)
            if again := await self._fault(stage, subject, rival, seen, what):
                confirmations += 1
                if confirmations == _CONFIRMATIONS:
                    raise again
            elif seen.was_alone or not first.was_alone:
                return
        note_late()  # a busy machine may be the cause, so the case gets a second run
        fault.add_note(
            "    when the suite repeated this, the call went on before its rival had ended"
        )
        raise fault

    async def _fault(
        self, stage: Stage, subject: Subject, rival: Rival, seen: Seen, what: str
    ) -> Broken | None:
        """Returns what is wrong with an outcome, unless a serial order explains it."""
        orders: list[Outcome] = []
        is_in_reference = has_method(self._reference.bench, subject.method)
        for control in (None, stage) if is_in_reference else (stage,):
            for order in _orders(seen):
                outcome, brought = await self._serial(control, subject, rival, order)
                if _has_brought_enough(seen.brought, brought):
                    orders.append(outcome)
                if _is_explained(subject, seen, orders):
                    return None
        allowed = "\n    or ".join(dict.fromkeys(map(_shown, orders)))
        return Broken(
            f"{what}, ends as if one call ran at a time:\n    {allowed}",
            f"{_shown(seen.outcome)}\n    {_difference(seen.outcome, orders)}",
        )

    async def _serial(
        self, stage: Stage | None, subject: Subject, rival: Rival, order: Order
    ) -> tuple[Outcome, object]:
        """Returns the outcome of one order on a stage, or on the memory store."""
        subject = replace(subject, size=0)
        key = stage is None, str(subject), rival, order
        if key not in self._known or (stage and stage.is_patient):
            serial = _in_order(stage or self._reference, subject, rival, order)
            self._known[key] = await answers(serial, f"{subject}, undisturbed", times=12)
        return self._known[key]


@asynccontextmanager
async def judging(stage: Stage) -> AsyncGenerator[Judge]:
    """Yields a `Judge` for a stage, with a new memory store as its reference."""
    bench, clock = stage.bench, ManualClock()
    at = replace(bench.at, clock=clock, lease=LONG)
    async with AsyncExitStack() as exits:
        twin = Bench(_Reference(clock), at, bench.seed, bench.window, exits, long=False)
        await twin.begin()
        yield Judge(stage, Stage(twin, twin.durable, twin.durable))


async def make_moves(play: Play, rival: Rival) -> None:
    """Makes all calls of a rival."""
    async for answer in rival(play):
        play.rival_answers.append(answer)
        note_step()


def _orders(seen: Seen) -> Iterator[Order]:
    """Yields the serial orders that could explain an outcome, the likely ones first."""
    answers = sequence(seen.outcome["the rival's answers"])
    moves = len(answers)
    ways: list[tuple[int, ...]] = [(one,) for one in dict.fromkeys((moves, *range(moves)))]
    if seen.may_repeat:
        ways += combinations_with_replacement(range(moves + 1), 2)
    if seen.may_be_absent:
        ways.append(())
    for passes_over in (False, True) if NOTHING in answers else (False,):
        yield from (Order(positions, moves, passes_over) for positions in ways)


async def _in_order(
    stage: Stage, subject: Subject, rival: Rival, order: Order
) -> tuple[Outcome, object]:
    async with stage.play(subject) as play, aclosing(rival(play)) as calls:
        for position in range(order.moves + 1):
            for _ in range(order.positions.count(position)):
                if subject.method in TAKES:
                    await stage.settle()
                await play.call()
            if order.passes_over and position == order.moves - 1:
                play.rival_answers.append(NOTHING)
            elif position < order.moves:
                play.rival_answers.append(await anext(calls, None))
        return await play.outcome(), play.brought


def _has_brought_enough(seen: object, serial: object) -> bool:
    """Returns whether a turn has all records of a serial order. DUR-BEGIN-FRESH allows more."""
    if seen is None or serial is None:
        return True
    is_of_a_later_run = sequence(serial)[:1] != sequence(seen)[:1]
    return is_of_a_later_run or all(one in sequence(seen) for one in sequence(serial))


def _is_explained(subject: Subject, seen: Seen, orders: list[Outcome]) -> bool:
    """Returns whether an outcome is that of one order, as far as the contract asks for that."""
    parts = set(seen.outcome)
    is_fenced = any(one["answer"] == Fenced.__name__ for one in orders)
    # A pass that is being fenced may or may not get its slot. See ANY-TOGETHER.
    if subject.method in _SLOT_TAKERS and is_fenced:
        parts -= {"answer", OTHER_DATA}
    if seen.may_be_absent:
        parts.discard("answer")
    may_wake_again = seen.may_repeat or subject.row.clause.startswith("LIM-")
    if may_wake_again and seen.outcome.get("is due"):  # an extra delivery does no harm
        parts.remove("is due")

    if not seen.is_atomic or subject.method == "checkpointer.discard":
        groups = [{part} for part in parts.intersection(_IN_ONE_STORE)]
    # The result may match one order and the state another: `renew` may store its waits, and
    # then lose the claim.
    elif seen.may_repeat or subject.method == "renew":
        groups = [parts & {"answer"}, parts - {"answer"}]
    else:
        groups = [parts]
    return all(any(_agree(seen.outcome, one, group) for one in orders) for group in groups)


def _agree(seen: Outcome, serial: Outcome, parts: Iterable[str]) -> bool:
    return all(seen[part] == serial.get(part) for part in parts)


def _difference(seen: Outcome, orders: list[Outcome]) -> str:
    """Names the parts in which an outcome differs from the order that is most like it."""
    if not orders:
        return "the turn has brought fewer records than in any order"
    differences = ([part for part in seen if not _agree(seen, one, [part])] for one in orders)
    fewest: list[str] = min(differences, key=len)
    return f"the nearest order differs in: {', '.join(fewest)}"


def _shown(outcome: Mapping[str, object]) -> str:
    parts = [part for part in outcome if part != OTHER_DATA or outcome[part] is not None]
    return "; ".join(f"{part}: {shortened(outcome[part], 300)}" for part in parts)
