"""Counts, durations and instants at their edges, and the clock of the store."""

import asyncio
import os
import sys
import time
from asyncio.tasks import sleep
from collections.abc import (
    Awaitable,
    Callable,
    Generator,
)
from contextlib import (
    contextmanager,
)
from datetime import UTC, datetime, timedelta
from functools import partial
from unittest.mock import patch

from durable_conformance._suite._common import (
    SECOND,
    begun,
    for_each,
    free,
    held,
    require,
    started,
)
from durable_conformance._suite._edges import (
    COUNTS,
    DURATIONS,
    FULL_PAGE,
    INSTANTS,
    TIMERS,
    Names,
    probes,
    turns_of,
)
from durable_conformance._support.case import shows
from durable_conformance._support.context import EVENTUALLY, LONG, NOW, Bench
from durable_conformance._support.expect import (
    NotApplicable,
    answers,
    holds,
    same,
)
from durable_conformance._support.protocols import can_file, has_finisher
from durable_core import contract
from durable_core.contract import (
    Slot,
    Start,
    Wait,
    offers,
)
from durable_core.keys import (
    INPUT,
)

_PRECISION = timedelta(milliseconds=20)
_CLOCK_ERROR = timedelta(minutes=10)
_MOST_LAPSES = 100  # workers fail a workflow long before this many lease expiries


@probes(COUNTS)
async def are_kept(bench: Bench, count: int) -> None:
    """Attempts and lapses come back as they were given, and a large limit is not a small one."""
    durable, workflow = bench.durable, await started(bench)
    taken, lapses = await bench.take(workflow), min(count, _MOST_LAPSES)
    await bench.scheduler.wake_at(taken, taken.due, attempt=count, lapses=lapses)
    (turn,) = await answers(durable.begin(EVENTUALLY, LONG, limit=min(count, FULL_PAGE)), "begin")
    same((turn.delivery.attempt, turn.delivery.lapses), (count, lapses), "attempt and lapses")
    if "places" in bench.harness.offers:
        for step in "abc":
            left = await bench.places.enter(turn.holder, workflow, step, most=count**2)
            same(left, None, f"enter with most={count**2}")
    if offers(durable, contract.WaitList):
        standing = await durable.acquire(turn.holder, [Slot(workflow, "d", count**2)], LONG)
        same(standing, None, f"acquire with most={count**2}")
    await durable.fail(turn, "reason", LONG, attempt=count + 1)
    await bench.scheduler.make_due(workflow)
    same((await bench.take(workflow)).attempt, count + 1, "the attempt after fail")
    same(await bench.checkpointer.load(workflow, skip=count), {}, f"load with skip={count}")


@probes(DURATIONS)
async def of_claims_and_steps(bench: Bench, duration: timedelta) -> None:
    """A lease, a budget and a step may be long, and have a fraction of a second."""
    store = bench.checkpointer
    timed = await bench.turn(await started(bench), budget=duration)
    await answers(store.record(timed.holder, "k", 1, took=duration), f"record with took={duration}")
    took = (await store.history(timed.holder.workflow))["k"].took
    holds(took is not None and abs(took - duration) < SECOND, f"took is {duration}", took)
    await bench.durable.finish(timed, 1)
    if has_finisher(finisher := bench.durable):
        last = await bench.turn(await started(bench))
        if await finisher.finish_with(last, "k", 1, 1, took=duration):
            took = (await store.history(last.holder.workflow))["k"].took
            holds(took is not None and abs(took - duration) < SECOND, f"took is {duration}", took)

    claimed = await bench.claim(bench.workflow(), duration, duration)
    extended = await bench.claim(bench.workflow())
    renewed = await bench.claim(bench.workflow(), duration)
    same(await store.extend(extended, duration, duration), True, f"extend by {duration}")
    same(await store.renew(renewed, duration), True, f"renew for {duration}")
    workflows = [holder.workflow for holder in (claimed, extended, renewed)]
    if bench.manual:
        await bench.elapse(duration - _PRECISION)
    for workflow in workflows:
        await held(bench, workflow, f"a lease of {duration} is not over")
    if bench.manual:
        await bench.elapse(2 * SECOND)
        for workflow in workflows:
            await free(bench, workflow, f"a lease of {duration} is over")


@probes(DURATIONS)
async def as_priorities(bench: Bench, ahead: timedelta) -> None:
    """A workflow with a very large `ahead` (priority) is still delivered."""
    durable = bench.durable
    await durable.arrive(workflow := bench.workflow(), INPUT, 1, ahead=ahead)
    await bench.scheduler.done(await bench.take(workflow))
    await bench.scheduler.make_due(workflow, ahead=ahead)
    await bench.take(workflow)
    if offers(durable, contract.Starter):
        await durable.start_many([Start(workflow := bench.workflow(), ahead=ahead)])
        turn = await bench.turn(workflow)
        if offers(durable, contract.Prioritizer):
            await durable.prioritize(workflow, 2 * ahead)
        await durable.hand_back(turn, NOW)
        await bench.take(workflow)


async def _are_asleep(bench: Bench, workflows: Names, until: datetime) -> None:
    await bench.nothing_due(f"the workflows sleep until {until}")
    if bench.description.lists:
        for workflow in workflows:
            (listed,) = await bench.catalog.workflows(prefix=workflow)
            is_near = listed.due is not None and abs(listed.due - until) < _CLOCK_ERROR
            holds(is_near, f"{workflow} is due at {until}", listed.due)


async def _put_to_sleep(bench: Bench, until: datetime) -> list[str]:
    """Returns a sleeping workflow for each method that takes an instant."""
    taken = await bench.take(await started(bench, "wake_at"))
    await answers(bench.scheduler.wake_at(taken, until), f"wake_at {until}")
    await bench.nothing_due(f"after wake_at {until}")
    turn = await bench.turn(await started(bench, "pause"))
    waits = [Wait("time", "k", until)]
    await answers(bench.durable.pause(turn, until, waiting=waits), f"pause until {until}")
    if bench.description.lists:
        (listed,) = await bench.catalog.workflows(prefix=turn.holder.workflow)
        errors = [abs(wait.due - until) for wait in listed.waiting if wait.due]
        holds(all(error < SECOND for error in errors), f"a wait until {until}", listed.waiting)
    workflows = [taken.workflow, turn.holder.workflow]
    if can_file(bench.durable):
        workflows.append(await started(bench, "file_and_restart"))
        filer, turn = bench.as_a(contract.Filer), await bench.turn(workflows[-1])
        await answers(filer.file_and_restart(turn, 2, {}, {}, until), f"a restart until {until}")
    return workflows


@probes(TIMERS)
async def end_on_time(bench: Bench, duration: timedelta) -> None:
    """A long sleep, backoff or delay ends on time: not early, and not never."""
    durable = bench.durable
    failing = await bench.turn(await started(bench, "fail"))
    returned = await bench.turn(await started(bench, "hand_back"))
    until = await bench.scheduler.now() + duration
    workflows = await _put_to_sleep(bench, until)
    await durable.fail(failing, "reason", duration)
    await durable.hand_back(returned, duration)
    workflows += [failing.holder.workflow, returned.holder.workflow]
    if offers(durable, contract.Starter):
        workflows.append(bench.workflow("delay"))
        await durable.start_many([Start(workflows[-1], delay=duration)])
    await _are_asleep(bench, workflows, until)
    if bench.manual:
        await bench.elapse(duration - _PRECISION)
        await bench.nothing_due(f"timers of {duration} have {_PRECISION} left")
        await bench.elapse(2 * SECOND)
        await turns_of(bench, workflows)
    await for_each(workflows, durable.delete)


@probes(TIMERS)
async def of_slots(bench: Bench, keep: timedelta) -> None:
    """A slot with a very long `keep` stays taken for that whole time."""
    require(bench, "places")
    durable, holder = bench.durable, await bench.claim(bench.workflow())
    limits = [bench.workflow("enter")]
    watch = bench.stopwatch()
    await bench.places.enter(holder, limits[0], "a", most=1, keep=keep)
    if offers(durable, contract.WaitList):
        limits.append(bench.workflow("acquire"))
        await durable.acquire(holder, [Slot(limits[1], "a", 1, keep)], LONG)
    if bench.manual:
        await bench.elapse(keep - _PRECISION)
    rival = await bench.claim(bench.workflow())
    for limit in limits:
        left = await bench.places.enter(rival, limit, "b", most=1, keep=keep)
        is_kept = left is not None and left + watch() > keep - SECOND
        holds(is_kept, f"the slot of {limit} is taken for {keep}", f"{left} left after {watch()}")


@probes(INSTANTS)
async def in_any_zone(bench: Bench, distant: datetime) -> None:
    """An instant may be far away or past, and means the same in every time zone."""
    now = (await bench.scheduler.now()).astimezone(distant.tzinfo)
    for until in (distant, now + LONG):
        workflows = await _put_to_sleep(bench, until)
        await _are_asleep(bench, workflows, until)
        await for_each(workflows, bench.durable.delete)
    workflow = await started(bench, "n/w")
    await bench.scheduler.wake_at(await bench.take(workflow), now - SECOND)
    await bench.durable.pause(await bench.turn(workflow), now - SECOND)
    counts_before = {now - LONG: 0, now + LONG: 1, distant: 1}
    if bench.description.lists:
        for instant, count in counts_before.items():
            same(len(await bench.catalog.due(instant)), count, f"those due before {instant}")
    await bench.durable.finish(await bench.turn(workflow), 1)
    for instant, count in counts_before.items():
        await _are_before(bench, instant, count)
    if bench.description.lists:
        same(await bench.catalog.sweep(now - LONG), 0, f"sweep before {now - LONG}")
        same(await bench.catalog.sweep(now + LONG), 1, f"sweep before {now + LONG}")
        same(await bench.catalog.sweep(distant), 0, "a further sweep")
    await bench.durable.delete(workflow)


async def _are_before(bench: Bench, instant: datetime, count: int) -> None:
    """Checks that the lists have `count` workflows before an instant. The store has only one."""
    if bench.description.lists:
        recent = await bench.catalog.recent(before=(instant, "n/w"))
        same(len(recent), count, f"those that moved before {instant}")
        same(len(await bench.catalog.ended(instant)), 1 - count, f"the minutes since {instant}")
    if offers(store := bench.durable, contract.StartOrder):
        newest = await store.newest("n/", {}, (instant, "n/w"), 10)
        same(len(newest), count, f"those that were started before {instant}")


@shows("ANY-RANGE", real=True)
async def waits_may_be_tiny_or_long(bench: Bench) -> None:
    """A wait below a millisecond does not mean "forever", and a wait of 50 days is not an error."""
    durable, turn = bench.durable, await begun(bench)
    workflow = turn.holder.workflow

    async def check(
        name: str,
        wait: Callable[[timedelta], Awaitable[object]],
        wake: Callable[[], Awaitable[object]],
    ) -> None:
        for tiny in (timedelta(microseconds=900), timedelta(milliseconds=30)):
            await answers(wait(tiny), f"{name} with a wait of {tiny}")
        async with asyncio.TaskGroup() as group:
            waiting = wait(max(DURATIONS.values))
            group.create_task(answers(waiting, f"{name} with a long wait, when woken", times=4))
            await sleep(0.05)
            await wake()

    await check("next_delivery", bench.scheduler.next_delivery, lambda: started(bench))
    await check("begin", lambda wait: durable.begin(wait, LONG), lambda: started(bench))
    if "streams" in bench.harness.offers:
        publish = partial(bench.streams.publish, turn.holder, "step", [1])
        await check("published", lambda wait: bench.streams.published(workflow, wait=wait), publish)
    await check("watch", partial(durable.watch, workflow), lambda: durable.finish(turn, 1))


async def _times_are_near(bench: Bench, now: datetime) -> None:
    """Checks each time that a store returns for a new workflow."""
    durable = bench.durable
    await durable.arrive(workflow := bench.workflow(), INPUT, 1)
    (turn,) = await answers(durable.begin(EVENTUALLY, LONG), "begin")
    times = {
        "now()": await durable.scheduler.now(),
        "Pass.at": turn.holder.at,
        "Delivery.due": turn.delivery.due,
        "Written.at": (await durable.checkpointer.history(workflow))[INPUT].at,
    }
    for name, at in times.items():
        holds(abs(at - now) < _CLOCK_ERROR, f"{name} is near {now}", str(at))


@contextmanager
def _local_zone(zone: str) -> Generator[None]:
    """Sets the time zone of this process during a block."""
    if sys.platform == "win32":
        raise NotApplicable("this system cannot change the time zone of a process")
    try:
        with patch.dict(os.environ, TZ=zone):
            time.tzset()
            yield
    finally:
        time.tzset()


@shows("ANY-RANGE", real=True)
async def the_zone_of_a_worker_does_not_matter(bench: Bench) -> None:
    """A process in another time zone gets the same times, and its timers end at the same time."""
    now = await bench.scheduler.now()
    holder = await bench.claim(bench.workflow())
    for zone in ("Etc/GMT-9", "Etc/GMT+9"):
        with _local_zone(zone):
            await _times_are_near(bench, now)
            await held(bench, holder.workflow, f"the process is in {zone}")
            await _are_asleep(bench, await _put_to_sleep(bench, now + LONG), now + LONG)


@shows("ANY-UTC", real=True)
async def the_clock_is_true(bench: Bench) -> None:
    """The store's times are within ten minutes of this machine's."""
    await _times_are_near(bench, datetime.now(UTC))  # noqa: TID251 - the measure for the store
