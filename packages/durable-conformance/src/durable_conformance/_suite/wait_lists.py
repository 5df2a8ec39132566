"""WaitList: slots in the order of arrival, and wakeups for those who wait."""

from collections.abc import Sequence
from datetime import timedelta
from functools import partial
from typing import Protocol, runtime_checkable

from durable_conformance._suite._common import begun, superseded, together
from durable_conformance._suite._edges import SEVERAL
from durable_conformance._support.case import shows
from durable_conformance._support.context import EVENTUALLY, LONG, NOW, Bench
from durable_conformance._support.expect import Broken, answers, fenced, holds, same
from durable_core.contract import Pass, Slot, Standing, Start, Starter, Turn, WaitList, Withdrawals

ONE = (Slot("limit", "s", 1),)
TWO = (Slot("limit", "s", 2),)
DAY = timedelta(days=1)
MOMENT = timedelta(milliseconds=50)


@runtime_checkable
class StarterWithWaitList(Starter, WaitList, Protocol):
    """A store with both protocols, which some cases need."""


async def holding(bench: Bench, slots: Sequence[Slot]) -> Pass:
    """Returns a new pass that has taken the slots, for a day at most."""
    holder = await bench.claim(bench.workflow("holder"), DAY, DAY)
    await granted(bench, holder, slots, "while they are free")
    return holder


async def granted(bench: Bench, holder: Pass, slots: Sequence[Slot], when: str) -> None:
    """Checks that a pass gets the slots."""
    standing = await answers(bench.as_a(WaitList).acquire(holder, slots, LONG), "acquire")
    same(standing, None, f"what acquire gives {when}")


async def refused(
    bench: Bench, holder: Pass, slots: Sequence[Slot], when: str, patience: timedelta = LONG
) -> Standing:
    """Checks that a pass has to wait."""
    standing = await answers(bench.as_a(WaitList).acquire(holder, slots, patience), "acquire")
    if standing is None:
        raise Broken(f"acquire gives no slot {when}", "it gave one")
    return standing


async def asleep(bench: Bench, slots: Sequence[Slot]) -> str:
    """Returns a new workflow that has joined the wait list, and sleeps for a week."""
    turn = await begun(bench)
    await refused(bench, turn.holder, slots, "while all are taken")
    await bench.durable.pause(turn, await bench.scheduler.now() + 7 * DAY)
    return turn.holder.workflow


async def woken(bench: Bench, promised: Sequence[str], when: str) -> dict[str, Turn]:
    """Checks that exactly these workflows are due, and begins their turns."""
    turns = dict[str, Turn]()
    while begins := await bench.durable.begin(NOW, LONG, limit=10):
        turns |= {turn.holder.workflow: turn for turn in begins}
    same(sorted(turns), sorted(promised), f"who is due {when}")
    return turns


@shows("LIM-SLOTS", "places", of=WaitList)
async def shared_with_enter_and_all_or_none(bench: Bench) -> None:
    """`acquire` and `enter` count the same slots. Neither a repeat nor a refusal takes one."""
    rate = Slot("rate", "s", 1, LONG)
    holder = await holding(bench, (*TWO, rate))
    await granted(bench, holder, (*TWO, rate), "to a repeat")
    await refused(bench, (await begun(bench)).holder, (*TWO, rate), "while the second is taken")
    rivals = [await bench.claim(bench.workflow()) for _ in range(2)]
    entered = [await bench.places.enter(rival, "limit", "s", most=2) for rival in rivals]
    same([one is None for one in entered], [True, False], "who gets a slot by enter")
    await bench.as_a(WaitList).vacate(holder, (*TWO, rate), LONG)
    await refused(bench, rivals[1], [rate], "while one with `keep` was only vacated")
    old, _ = await superseded(bench)
    await fenced(bench.as_a(WaitList).acquire(old, TWO, LONG), "acquire by a superseded pass")


def _several(prefix: str, keep: timedelta | None) -> list[Slot]:
    return [Slot(f"{prefix}, {number}", "s", 1, keep) for number in range(SEVERAL)]


async def _are_free(bench: Bench, slots: Sequence[Slot]) -> list[bool]:
    """Returns which of the slots are free, by taking them for a new pass."""
    enter = partial(bench.places.enter, await bench.claim(bench.workflow()))
    return [await enter(one.name, one.step, most=one.most, keep=one.keep) is None for one in slots]


@shows("LIM-SLOTS", "places", of=WaitList)
async def each_of_several_slots_counts(bench: Bench) -> None:
    """Each of several slots is acquired and vacated, and one full limit refuses the whole call."""
    for kind, keep in (("concurrency", None), ("rate", LONG)):
        holder = await holding(bench, slots := _several(kind, keep))
        same(await _are_free(bench, slots), [False] * SEVERAL, "which slots are free after acquire")
        await bench.as_a(WaitList).vacate(holder, slots, LONG)
        same(await _are_free(bench, slots), [not keep] * SEVERAL, "which are free after vacate")
        for full in range(SEVERAL):
            slots = _several(f"{kind} {full}", keep)
            await _are_free(bench, [slots[full]])
            await refused(bench, holder, slots, f"while slot {full + 1} of {SEVERAL} is taken")
            promised = [number != full for number in range(SEVERAL)]
            same(await _are_free(bench, slots), promised, "which slots are free after a refusal")


@shows("LIM-SLOTS", of=WaitList)
async def never_more_than_most(bench: Bench) -> None:
    """Of many concurrent requests through several instances, exactly `most` get a slot."""
    holders = [(await begun(bench)).holder for _ in range(12)]
    stores = [bench.as_a(WaitList, await bench.open()) for _ in range(3)]
    calls = [stores[n % 3].acquire(holder, TWO, LONG) for n, holder in enumerate(holders)]
    standings = await answers(together(*calls), "acquire")
    same(standings.count(None), 2, "how many of twelve got one of two slots")


@shows("LIM-ORDER", of=WaitList)
async def nobody_overtakes(bench: Bench) -> None:
    """A free slot is kept for the first waiter, from the second and from a newcomer."""
    holder = await holding(bench, ONE)
    first, second, newcomer = [(await begun(bench)).holder for _ in range(3)]
    for waiter in (first, second):
        await refused(bench, waiter, ONE, "while it is taken")
    await bench.as_a(WaitList).vacate(holder, ONE, LONG)
    await refused(bench, second, ONE, "to the second waiter")
    standing = await refused(bench, newcomer, ONE, "to a newcomer")
    holds(standing.behind >= 2, "two are before the newcomer", standing)
    await granted(bench, first, ONE, "to the first waiter")
    await bench.as_a(WaitList).vacate(first, ONE, LONG)
    await refused(bench, first, ONE, "to who has just had it")
    await granted(bench, second, ONE, "to the second waiter, in its turn")


@shows("LIM-KEPT", of=WaitList)
async def in_a_later_pass(bench: Bench) -> None:
    """A waiter that asks too early stays first, and learns how long it has waited."""
    holder = await holding(bench, ONE)
    first, _ = await asleep(bench, ONE), await asleep(bench, ONE)
    await bench.elapse(MOMENT)
    await bench.scheduler.make_due(first)
    turn = await bench.turn(first)
    standing = await refused(bench, turn.holder, ONE, "while it is taken")
    holds(standing.waited >= MOMENT, f"it has waited for {MOMENT}", standing)
    await bench.as_a(WaitList).vacate(holder, ONE, LONG)
    await granted(bench, turn.holder, ONE, "to the first waiter")


@shows("LIM-NEXT", of=WaitList)
async def only_the_first_has_a_time(bench: Bench) -> None:
    """Only the first waiter is told when the slot ends (`ask_in`)."""
    rate = [Slot("rate", "s", 1, LONG)]
    await holding(bench, rate)
    first, second = [await refused(bench, (await begun(bench)).holder, rate, "") for _ in range(2)]
    is_right = first.ask_in is not None and LONG / 2 < first.ask_in <= LONG
    holds(is_right, "the first asks again within an hour", first)
    same(second.ask_in, None, "when the second asks again")


@shows("LIM-NEXT", of=WaitList)
async def who_moves_up_gets_a_timer(bench: Bench) -> None:
    """When the first waiter has taken a slot for a time, the second is due at its end."""
    holder = await holding(bench, ONE)
    first, second = await asleep(bench, ONE), await asleep(bench, ONE)
    await bench.as_a(WaitList).vacate(holder, ONE, LONG)
    turn = await bench.turn(first)
    await granted(bench, turn.holder, [Slot("limit", "s", 1, MOMENT)], "to the first waiter")
    await bench.elapse(MOMENT)
    await granted(bench, (await bench.turn(second)).holder, ONE, "to the second waiter")


@shows("LIM-OVERDUE", of=WaitList)
async def the_next_takes_its_slot(bench: Bench) -> None:
    """A woken waiter that does not come keeps its slot only for the duration of `patience`."""
    holder = await holding(bench, ONE)
    await asleep(bench, ONE)
    second = (await begun(bench)).holder
    await refused(bench, second, ONE, "while it is taken")
    await bench.as_a(WaitList).vacate(holder, ONE, MOMENT)
    await bench.elapse(MOMENT * 1.5)
    standing = await bench.as_a(WaitList).acquire(second, ONE, MOMENT)
    same(standing, None, "what the second gets when the first is overdue")


@shows("LIM-WAKE", of=WaitList)
async def as_many_as_there_are_slots(bench: Bench) -> None:
    """Each free slot wakes one waiter, and a higher limit wakes more."""
    holders = [await holding(bench, TWO) for _ in range(2)]
    waiters = [await asleep(bench, TWO) for _ in range(6)]
    await woken(bench, [], "while all slots are taken")
    for holder, waiter in zip(holders, waiters, strict=False):
        await bench.as_a(WaitList).vacate(holder, TWO, LONG)
        turn = (await woken(bench, [waiter], "after a slot was freed"))[waiter]
        await granted(bench, turn.holder, TWO, "to who was woken")
    await refused(bench, (await begun(bench)).holder, [Slot("limit", "s", 4)], "to a newcomer")
    await woken(bench, waiters[2:4], "after the limit was raised by two")


@shows("LIM-WAKE", "queues", of=WaitList)
async def in_its_own_queue(bench: Bench) -> None:
    """A slot that is freed in one queue wakes a waiter in another."""
    holder = await holding(bench, ONE)
    waiter = await asleep(bench, ONE)
    other = await bench.open(queue=f"other-{bench.at.queue}")
    await bench.as_a(WaitList, other).vacate(holder, ONE, LONG)
    await bench.turn(waiter, wait=EVENTUALLY)


@shows("LIM-WAKE", of=StarterWithWaitList)
async def also_one_that_asked_without_a_delivery(bench: Bench) -> None:
    """A waiter is woken even if its pass came from `claim`, and so has no position in the queue."""
    holder, waiter = await holding(bench, ONE), bench.workflow()
    await bench.as_a(Starter).start_many([Start(waiter, delay=7 * DAY)])
    asking = await bench.claim(waiter)
    await refused(bench, asking, ONE, "while it is taken")
    await bench.checkpointer.release(asking)
    await bench.as_a(WaitList).vacate(holder, ONE, LONG)
    await woken(bench, [waiter], "after the slot was freed")


@shows("LIM-GONE", of=WaitList)
async def they_are_passed_over(bench: Bench) -> None:
    """Waiters that were deleted, have finished or have failed neither hold up the next nor run."""
    holder = await holding(bench, ONE)
    turns = [await begun(bench) for _ in range(3)]
    for turn in turns:
        await refused(bench, turn.holder, ONE, "while it is taken")
    last = await asleep(bench, ONE)
    await bench.durable.delete(turns[0].holder.workflow)
    await bench.durable.finish(turns[1], "done")
    await bench.durable.fail(turns[2], "broken", None)
    await bench.as_a(WaitList).vacate(holder, ONE, LONG)
    turn = (await woken(bench, [last], "after the slot was freed"))[last]
    await granted(bench, turn.holder, ONE, "to the waiter that is left")


async def waiting(bench: Bench) -> list[str]:
    """Returns the waiters of all limits."""
    seen = await answers(bench.as_a(WaitList).limits(), "limits")
    return [workflow for one in seen for workflow, _ in one.waiters]


@shows("LIM-WITHDRAW", of=Withdrawals)
async def the_wakeup_passes_on(bench: Bench) -> None:
    """Only a waiter that was woken wakes another when it leaves, and not one that failed."""
    store = bench.as_a(Withdrawals)
    holder = await holding(bench, ONE)
    first, second, third = [await asleep(bench, ONE) for _ in range(3)]
    failing = await begun(bench)
    await refused(bench, failing.holder, ONE, "while it is taken")
    await bench.durable.fail(failing, "broken", None)
    heir, last = await asleep(bench, ONE), await asleep(bench, ONE)
    await bench.as_a(WaitList).vacate(holder, ONE, LONG)
    await woken(bench, [first], "after the slot was freed")
    for workflow, name in (third, "limit"), (third, "limit"), (first, "another limit"):
        await answers(store.withdraw(workflow, name), "withdraw")
    await woken(bench, [], "after a waiter has left that was not woken")
    await store.withdraw(first, "limit")
    await woken(bench, [second], "after the first waiter has left")
    await store.withdraw(second, "limit")
    turn = (await woken(bench, [heir], "after the second waiter has left"))[heir]
    same(await waiting(bench), [heir, last], "the waiters")
    await granted(bench, turn.holder, ONE, "to the waiter that is first now")


@shows("LIM-WITHDRAW", of=Withdrawals)
async def it_passes_over_those_that_are_woken(bench: Bench) -> None:
    """Three waiters are woken. When the second leaves, the fourth is due, and not the others."""
    slots = [Slot("limit", "s", 3)]
    holders = [await holding(bench, slots) for _ in range(3)]
    waiters = [await asleep(bench, slots) for _ in range(5)]
    for holder in holders:
        await bench.as_a(WaitList).vacate(holder, slots, LONG)
    await woken(bench, waiters[:3], "after three slots were freed")
    await answers(bench.as_a(Withdrawals).withdraw(waiters[1], "limit"), "withdraw")
    await woken(bench, [waiters[3]], "after the second waiter has left")


@shows("LIM-DELETED", of=Withdrawals)
async def the_next_is_woken(bench: Bench) -> None:
    """Waiters that are deleted after their wakeup leave all their lists, and hold up nobody."""
    other = [Slot("other", "s", 1, LONG)]
    holder = await holding(bench, ONE)
    await holding(bench, other)
    turn = await begun(bench)
    for slots in ONE, other:
        await refused(bench, turn.holder, slots, "while it is taken")
    deleted = [turn.holder.workflow, *[await asleep(bench, ONE) for _ in range(3)]]
    last = await asleep(bench, ONE)
    await bench.as_a(WaitList).vacate(holder, ONE, LONG)
    for workflow in deleted:
        await bench.durable.delete(workflow)
    same(await waiting(bench), [last], "the waiters")
    turn = (await woken(bench, [last], "after those before it were deleted"))[last]
    await granted(bench, turn.holder, ONE, "to the waiter that is left")


@shows("LIM-LIST", of=WaitList)
async def holders_and_waiters(bench: Bench) -> None:
    """Each name shows who has its slots and who waits, in order; a slot that has ended does not."""
    store = bench.as_a(WaitList)
    holder = await holding(bench, (*ONE, Slot("a rate", "1", 5, LONG)))
    await bench.checkpointer.release(await holding(bench, [Slot("ended", "s", 1)]))
    waiters = [await asleep(bench, ONE) for _ in range(3)]
    seen = await answers(store.limits(), "limits")
    counts = [(one.name, one.taken, one.waiting) for one in seen]
    same(counts, [("a rate", 1, 0), ("limit", 1, 3)], "names and counts")
    same([one.holders for one in seen], [((holder.workflow, s),) for s in "1s"], "the holders")
    same([workflow for workflow, _ in seen[1].waiters], waiters, "the waiters")
    same([one.name for one in await store.limits(limit=1)], ["a rate"], "the first name")


@shows("LIM-LIST", of=WaitList)
async def not_a_slot_whose_time_is_over(bench: Bench) -> None:
    """`limits` omits an expired slot, although its pass still runs and nobody has asked since."""
    await holding(bench, [Slot("rate", "s", 1, MOMENT)])
    await bench.elapse(MOMENT)
    same(list(await answers(bench.as_a(WaitList).limits(), "limits")), [], "the limits")
