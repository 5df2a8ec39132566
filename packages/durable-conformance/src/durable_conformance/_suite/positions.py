"""WaitList: a workflow that waits for a slot keeps its position in the queue."""

from collections.abc import Sequence
from datetime import timedelta

from durable_conformance._suite._edges import in_batches
from durable_conformance._suite.starts import TOLERANCE
from durable_conformance._suite.wait_lists import (
    DAY,
    MOMENT,
    ONE,
    StarterWithWaitList,
    holding,
    refused,
)
from durable_conformance._support.case import shows
from durable_conformance._support.context import LONG, NOW, Bench
from durable_conformance._support.expect import holds
from durable_core.contract import Description, Pass, Start, Starter, Turn, WaitList

BACKLOG = TOLERANCE + 100
SHORT = timedelta(milliseconds=1)  # a `patience` too short to move a waiter ahead of the backlog


def keeps_position(description: Description) -> bool:
    """Returns whether the store declares LIM-POSITION."""
    return description.keeps_position


async def start_backlog(bench: Bench, ahead: timedelta = NOW) -> None:
    """Starts a backlog that is longer than the tolerance for a queue's order."""
    starts = [Start(bench.workflow(), ahead=ahead) for _ in range(BACKLOG)]
    await in_batches(bench.as_a(Starter).start_many, starts)
    await bench.elapse(MOMENT)


async def waiting_turn(bench: Bench, ahead: timedelta = NOW) -> tuple[Pass, Turn]:
    """Returns the pass that has the only slot, and a turn that was refused it."""
    holder = await holding(bench, ONE)
    await bench.as_a(Starter).start_many([Start(bench.workflow("waiter"), ahead=ahead)])
    turn = await bench.turn()
    await refused(bench, turn.holder, ONE, "while it is taken")
    return holder, turn


async def sleep(bench: Bench, turn: Turn, duration: timedelta = DAY) -> None:
    """Ends a turn with a timer."""
    await bench.durable.pause(turn, await bench.scheduler.now() + duration)


async def taken_until(bench: Bench, waiter: Turn) -> Sequence[Turn]:
    """Begins turns, and returns them up to the next one of the waiter."""
    taken = list[Turn]()
    while True:
        turns = await bench.durable.begin(NOW, LONG, limit=20)
        holds(bool(turns), "the waiter is due", f"it is not among {len(taken)} turns")
        for turn in turns:
            taken.append(turn)
            if turn.holder.workflow == waiter.holder.workflow:
                return taken


async def goes_first(bench: Bench, waiter: Turn) -> Turn:
    """Checks that the waiter is taken before the backlog, and returns its turn."""
    *before, turn = await taken_until(bench, waiter)
    holds(len(before) <= TOLERANCE, "the waiter goes before the backlog", f"{len(before)} did")
    return turn


@shows("LIM-POSITION", when=keeps_position, of=StarterWithWaitList)
async def woken_by_the_list(bench: Bench) -> None:
    """A waiter that sleeps goes before the backlog that came after it, once it is woken."""
    holder, turn = await waiting_turn(bench)
    await sleep(bench, turn)
    await bench.no_turn("a waiter is not due before it is woken")
    await start_backlog(bench)
    await bench.as_a(WaitList).vacate(holder, ONE, SHORT)
    await goes_first(bench, turn)


@shows("LIM-POSITION", when=keeps_position, of=StarterWithWaitList)
async def woken_during_its_pass(bench: Bench) -> None:
    """A slot that is freed before the waiter's pass has ended gives it the same position."""
    holder, turn = await waiting_turn(bench)
    await start_backlog(bench)
    await bench.as_a(WaitList).vacate(holder, ONE, SHORT)
    await sleep(bench, turn)
    await goes_first(bench, turn)


@shows("LIM-POSITION", when=keeps_position, of=StarterWithWaitList)
async def at_its_time_and_after_another_refusal(bench: Bench) -> None:
    """The timer of a waiter has its position, in each pass that follows a refusal."""
    _, turn = await waiting_turn(bench)
    await start_backlog(bench)
    await start_backlog(bench)
    for _ in range(2):
        await sleep(bench, turn, MOMENT)
        await bench.elapse(MOMENT)
        turn = await goes_first(bench, turn)
        await refused(bench, turn.holder, ONE, "while it is taken")


@shows("LIM-POSITION", when=keeps_position, of=StarterWithWaitList)
async def among_those_of_one_call(bench: Bench) -> None:
    """A waiter goes before the rest of the workflows that were started together with it."""
    holder = await holding(bench, ONE)
    await start_backlog(bench)
    turn = await bench.turn()
    await refused(bench, turn.holder, ONE, "while it is taken")
    await sleep(bench, turn)
    await bench.as_a(WaitList).vacate(holder, ONE, SHORT)
    await goes_first(bench, turn)


@shows("LIM-POSITION", when=keeps_position, of=StarterWithWaitList)
async def with_its_priority(bench: Bench) -> None:
    """An urgent waiter goes before a backlog that is less urgent."""
    holder, turn = await waiting_turn(bench, ahead=2 * LONG)
    await sleep(bench, turn)
    await start_backlog(bench, ahead=LONG)
    await bench.as_a(WaitList).vacate(holder, ONE, SHORT)
    await goes_first(bench, turn)


@shows("LIM-POSITION", when=keeps_position, of=StarterWithWaitList)
async def after_urgent_work(bench: Bench) -> None:
    """A woken waiter does not overtake workflows whose priority puts them before it."""
    holder, turn = await waiting_turn(bench)
    await sleep(bench, turn)
    await start_backlog(bench, ahead=LONG)
    await bench.as_a(WaitList).vacate(holder, ONE, DAY)
    before = len(await taken_until(bench, turn)) - 1
    holds(before >= BACKLOG - TOLERANCE, "urgent work goes first", f"{before} of {BACKLOG} did")


@shows("LIM-POSITION", when=keeps_position, of=StarterWithWaitList)
async def an_urgent_arrival_still_counts(bench: Bench) -> None:
    """A value that arrives with `ahead` moves a waiter before its kept position."""
    _, turn = await waiting_turn(bench)
    await sleep(bench, turn)
    await start_backlog(bench, ahead=LONG)
    await bench.durable.arrive(turn.holder.workflow, "urgent", 1, ahead=DAY)
    await goes_first(bench, turn)


@shows("LIM-POSITION", when=keeps_position, of=StarterWithWaitList)
async def only_for_the_next_wakeup(bench: Bench) -> None:
    """After a pass without a refusal, the workflow goes behind the backlog as any other does."""
    holder, turn = await waiting_turn(bench)
    await sleep(bench, turn)
    await bench.as_a(WaitList).vacate(holder, ONE, SHORT)
    turn = await goes_first(bench, turn)
    await start_backlog(bench)
    await sleep(bench, turn, NOW)
    before = len(await taken_until(bench, turn)) - 1
    holds(before >= BACKLOG - TOLERANCE, "the backlog goes first", f"{before} of {BACKLOG} did")
