"""The scheduler: when a workflow may run."""

import asyncio
from asyncio.tasks import sleep
from datetime import timedelta

from durable_conformance._suite._common import allowed_after, together, touched_by_ten
from durable_conformance._support.case import shows
from durable_conformance._support.context import LONG, NOW, Bench
from durable_conformance._support.expect import answers, holds, same
from durable_core.contract import Delivery


async def lapse(bench: Bench) -> None:
    """Lets a lease run out."""
    await bench.elapse(bench.scheduler.lease)


# ----------------------------------------------------------------------------------------- make_due


@shows("SCH-READY-EVENTUALLY")
async def what_was_made_ready_is_given_out(bench: Bench) -> None:
    """After `make_due`, any store object gets the workflow, as attempt one and without lapses."""
    other, workflow = await bench.open(), bench.workflow()
    before = await bench.scheduler.now()
    await bench.scheduler.make_due(workflow)
    delivery = await bench.take(workflow, by=other.scheduler)
    same((delivery.attempt, delivery.lapses), (1, 0), "attempt and lapses of a first delivery")
    holds(delivery.due <= await bench.scheduler.now(), "its due time is past", delivery)
    holds(
        delivery.due >= before - timedelta(milliseconds=2),
        "its due time is when it was made due",
        delivery,
    )


@shows("SCH-READY-EVENTUALLY")
async def though_it_arrives_while_a_pass_runs(bench: Bench) -> None:
    """A wakeup during a delivery is delivered after any kind of acknowledgement."""
    for answer in ("done", "wake_at"):
        workflow = bench.workflow()
        await bench.scheduler.make_due(workflow)
        delivery = await bench.take(workflow)
        await bench.scheduler.make_due(workflow)
        if answer == "done":
            await bench.scheduler.done(delivery)
        else:
            await bench.scheduler.wake_at(delivery, await bench.scheduler.now() + LONG)
        await bench.scheduler.done(await bench.take(workflow))
        await bench.nothing_due("both wakeups were acknowledged")


@shows("SCH-READY-EVENTUALLY", short=True)
async def though_the_taker_dies(bench: Bench) -> None:
    """A delivery that nobody acknowledges is delivered again, and a wakeup that came meanwhile is
    not lost with it.
    """
    workflow = bench.workflow()
    await bench.scheduler.make_due(workflow)
    await bench.take(workflow)
    await bench.scheduler.make_due(workflow)
    await lapse(bench)
    again = await bench.take(workflow)
    await bench.scheduler.done(again)


@shows("SCH-READY-EVENTUALLY")
async def a_due_time_and_a_count_are_kept(bench: Bench) -> None:
    """`make_due` brings a later due time forward, keeps an earlier one, and keeps the counts."""
    early, late = bench.workflow("early"), bench.workflow("late")
    for workflow in (early, late):
        await bench.scheduler.make_due(workflow)
    now = await bench.scheduler.now()
    for delivery in [await bench.take() for _ in range(2)]:
        when = now - LONG if delivery.workflow == early else now + LONG
        await bench.scheduler.wake_at(delivery, when, attempt=4, lapses=2)
    for workflow in (early, late):
        await bench.scheduler.make_due(workflow)
    left = {early, late}
    # Either order is accepted, since "longest due first" holds only roughly.
    for again in [await bench.take() for _ in range(2)]:
        holds(again.workflow in left, f"each of {sorted(left)} is delivered once", again)
        left.remove(again.workflow)
        same(
            (again.attempt, again.lapses),
            (4, 2),
            "attempt and lapses of what was made due while it slept",
        )
        if again.workflow == early:
            holds(again.due < now, "an earlier due time is kept", again)


@shows("SCH-READY-EVENTUALLY")
async def only_revive_revives(bench: Bench) -> None:
    """A failed workflow stays failed when it is made due, and with `revive` it runs, with attempt
    one.
    """
    workflow = bench.workflow()
    await bench.scheduler.make_due(workflow)
    delivery = await bench.take(workflow)
    await bench.scheduler.wake_at(delivery, await bench.scheduler.now(), attempt=5, lapses=1)
    await bench.scheduler.give_up(await bench.take(workflow), "broken")
    await bench.scheduler.make_due(workflow)
    await bench.nothing_due("a failed workflow was made due without revive")
    same(await bench.scheduler.given_up(workflow), "broken", "the reason why it has failed")
    await bench.scheduler.make_due(workflow, revive=True)
    again = await bench.take(workflow)
    same((again.attempt, again.lapses), (1, 0), "attempt and lapses of a revived workflow")
    same(await bench.scheduler.given_up(workflow), None, "the reason, of a revived workflow")


@shows("SCH-READY-EVENTUALLY", "restart", short=True)
async def though_everybody_closes(bench: Bench) -> None:
    """Due, sleeping, taken and failed workflows keep their state when the store is reopened."""
    due, asleep, taken, failed = (
        bench.workflow(hint) for hint in ("due", "asleep", "taken", "failed")
    )
    for workflow in (taken, failed, asleep):
        await bench.scheduler.make_due(workflow)
    now = await bench.scheduler.now()
    for _ in range(3):
        delivery = await bench.take()
        if delivery.workflow == failed:
            await bench.scheduler.give_up(delivery, "reason")
        elif delivery.workflow == asleep:
            await bench.scheduler.wake_at(delivery, now + bench.scheduler.lease * 0.5, attempt=3)
    await bench.scheduler.make_due(due)
    await bench.reopen()
    same(await bench.scheduler.given_up(failed), "reason", "the reason why it has failed")
    await bench.elapse(bench.scheduler.lease)
    counts = {
        delivery.workflow: delivery.attempt for delivery in [await bench.take() for _ in range(3)]
    }
    same(
        dict(sorted(counts.items())),
        {asleep: 3, due: 1, taken: 2},
        "what is delivered after a restart, with its attempts",
    )
    await bench.nothing_due("all but the failed one were delivered")


@shows("SCH-READY-EVENTUALLY")
async def revive_resets_only_a_failure(bench: Bench) -> None:
    """With `revive`, a delivery that is taken stays taken, and a backoff keeps its counts."""
    workflow = bench.workflow()
    await bench.scheduler.make_due(workflow)
    delivery = await bench.take(workflow)
    await bench.scheduler.make_due(workflow, revive=True)
    await bench.nothing_due("revive does not take a delivery from its consumer")
    later = await bench.scheduler.now() + LONG
    await bench.scheduler.wake_at(delivery, later)
    await bench.scheduler.wake_at(await bench.take(workflow), later, attempt=3, lapses=1)
    await bench.scheduler.make_due(workflow, revive=True)
    again = await bench.take(workflow)
    same((again.attempt, again.lapses), (3, 1), "attempt and lapses of one that had not failed")


@shows("SCH-READY-COALESCE")
async def many_before_a_take_do_not_pile_up(bench: Bench) -> None:
    """Five wakeups before a take cause at most five deliveries, and never two concurrently."""
    workflow = bench.workflow()
    for _ in range(5):
        await bench.scheduler.make_due(workflow)
    for _ in range(5):
        delivery = await bench.scheduler.next_delivery(NOW)
        if delivery is None:
            break
        await bench.nothing_due("the workflow's delivery is out")
        await bench.scheduler.done(delivery)
    await bench.nothing_due("every wakeup has had its delivery")


@shows("SCH-READY-COALESCE")
async def one_after_a_take_waits_for_the_answer(bench: Bench) -> None:
    """A wakeup during a delivery causes another, but only once that is acknowledged or expires."""
    workflow = bench.workflow()
    await bench.scheduler.make_due(workflow)
    delivery = await bench.take(workflow)
    await bench.scheduler.make_due(workflow)
    await bench.scheduler.make_due(workflow)
    await bench.nothing_due("a delivery is out, and a wakeup came since")
    await bench.scheduler.done(delivery)
    again = await bench.take(workflow)
    same(again.attempt, 1, "the attempt of the wakeup that came since")
    await bench.scheduler.done(again)
    await bench.nothing_due("both are acknowledged")


# ------------------------------------------------------------------------------------ next_delivery


@shows("SCH-NEXT-WAIT", real=True)
async def nothing_due_is_none_after_the_wait(bench: Bench) -> None:
    """With nothing due, `next_delivery` returns None when its wait is over."""
    for wait in (NOW, timedelta(milliseconds=50), -LONG):
        given = await answers(
            bench.scheduler.next_delivery(wait), f"next_delivery that waits {wait}"
        )
        same(given, None, f"next_delivery that waits {wait}, with nothing due")

    async def ten_looks() -> None:
        for _ in range(10):
            await bench.nothing_due("nothing is due")

    # Ten calls, since a busy machine delays some, but a store that always waits delays all.
    await answers(ten_looks(), "ten calls of next_delivery without a wait")


@shows("SCH-NEXT-WAIT", real=True)
async def what_becomes_ready_ends_the_wait(bench: Bench) -> None:
    """A wakeup that comes during the wait is delivered long before the wait is over, from this
    instance or another.
    """
    other = await bench.open()
    for store in (bench, other):
        workflow = bench.workflow()
        waiting = asyncio.create_task(bench.scheduler.next_delivery(LONG))
        await sleep(0.03)
        holds(not waiting.done(), "next_delivery waits while nothing is due", waiting)
        await store.scheduler.make_due(workflow)
        delivery = await answers(
            waiting, "next_delivery, when something was made due during its wait"
        )
        holds(
            delivery is not None and delivery.workflow == workflow,
            f"it gives {workflow!r}",
            delivery,
        )


@shows("SCH-NEXT-WAIT", real=True)
async def each_of_several_waits_ends(bench: Bench) -> None:
    """Four waiting calls of `next_delivery` each get one of four wakeups."""
    workflows = [bench.workflow() for _ in range(4)]
    waits = together(*(bench.scheduler.next_delivery(LONG) for _ in workflows))
    waiting = asyncio.create_task(waits)
    await sleep(0.03)
    for workflow in workflows:
        await bench.scheduler.make_due(workflow)
    given = await answers(waiting, "four waits, when four workflows were made due")
    taken = [delivery.workflow for delivery in given if delivery is not None]
    same(sorted(taken), sorted(workflows), "the workflows that they get")


@shows("SCH-NEXT-WAIT", real=True, short=True)
async def so_does_what_becomes_due(bench: Bench) -> None:
    """A sleeper whose time comes, and a delivery whose lease runs out, end the wait."""
    asleep, taken = bench.workflow("asleep"), bench.workflow("taken")
    await bench.scheduler.make_due(asleep)
    delivery = await bench.take(asleep)
    await bench.scheduler.wake_at(
        delivery, await bench.scheduler.now() + timedelta(milliseconds=60)
    )
    first = await answers(
        bench.scheduler.next_delivery(LONG), "next_delivery, with a sleeper due during its wait"
    )
    holds(first is not None and first.workflow == asleep, f"it gives {asleep!r}", first)
    assert first is not None
    await bench.scheduler.done(first)
    await bench.scheduler.make_due(taken)
    await bench.take(taken)
    again = await answers(
        bench.scheduler.next_delivery(LONG),
        "next_delivery, with a lease that runs out during its wait",
    )
    holds(again is not None and again.workflow == taken, f"it gives {taken!r}", again)


@shows("SCH-NEXT-WAIT", "meter", real=True)
async def and_it_asks_seldom(bench: Bench) -> None:
    """With nothing due, a wait makes one request per poll interval, or hardly any if notified."""
    wait, poll = 0.6, bench.description.poll.total_seconds()
    allowed = 6 + (wait / poll if poll else 4)
    async with bench.harness.meter(bench.at, bench.durable) as meter:
        await bench.scheduler.next_delivery(timedelta(seconds=wait))
        asked = meter.asked
    holds(
        asked <= allowed,
        f"at most {allowed:g} requests in {wait} s, with a poll interval of {poll:g} s",
        asked,
    )


@shows("SCH-NEXT-OLDEST")
async def the_longest_due_goes_first(bench: Bench) -> None:
    """Of a thousand made due in turn none is taken more than 256 positions late."""
    count = 1_000 if bench.manual or bench.long else 400
    workflows = [bench.workflow() for _ in range(count)]
    for workflow in workflows:
        await bench.scheduler.make_due(workflow)
    place = {workflow: number for number, workflow in enumerate(workflows)}
    for number in range(count):
        delivery = await bench.take(wait=NOW)
        late = number - place[delivery.workflow]
        holds(
            late <= 256,
            "none is taken more than 256 positions late",
            f"the {place[delivery.workflow]}th was taken as the {number}th",
        )


@shows("SCH-NEXT-ONE")
async def at_once_one_gets_it(bench: Bench) -> None:
    """Six concurrent takes, through two instances, of one wakeup: one delivery."""
    other = await bench.open()
    for _ in range(15):
        workflow = bench.workflow()
        await bench.scheduler.make_due(workflow)
        given = await answers(
            together(*(store.scheduler.next_delivery(NOW) for store in (bench, other) * 3)),
            "six concurrent takes",
        )
        taken = [delivery for delivery in given if delivery is not None]
        same(len(taken), 1, "how many of six concurrent takes get the one wakeup")
        await bench.scheduler.done(taken[0])


@shows("SCH-NEXT-ONE", short=True)
async def as_long_as_its_lease(bench: Bench) -> None:
    """A delivery goes to nobody else during its lease, and a renewal adds another lease."""
    for window in bench.windows():
        store = await bench.open(lease=window)
        workflow = bench.workflow()
        await store.scheduler.make_due(workflow)
        watch = bench.stopwatch()
        delivery = await bench.take(workflow, by=store.scheduler)
        await bench.elapse(window * (0.99 if bench.manual else 0.7))
        again = await store.scheduler.next_delivery(NOW)
        if watch() < window:
            same(again, None, "next_delivery just before the lease is over")
            watch = bench.stopwatch()
            await store.scheduler.renew(delivery)
            await bench.elapse(window * (0.99 if bench.manual else 0.7))
            again = await store.scheduler.next_delivery(NOW)
            if watch() < window:
                same(again, None, "next_delivery just before the renewed lease is over")
                return
        await store.scheduler.done(again or delivery)


@shows("SCH-NEXT-ONE", short=True)
async def the_takers_lease_counts(bench: Bench) -> None:
    """A worker with a short lease does not take over a delivery that was taken with a long one."""
    patient = await bench.open(lease=bench.window * 20)
    workflow = bench.workflow()
    await bench.scheduler.make_due(workflow)
    await bench.take(workflow, by=patient.scheduler)
    await lapse(bench)
    await bench.nothing_due("the taker's lease is twenty times this one's")


@shows("SCH-NEXT-LAPSED", short=True)
async def unanswered_it_comes_back_counted(bench: Bench) -> None:
    """After the lease it is delivered again, with attempt and lapses one higher each time."""
    workflow = bench.workflow()
    await bench.scheduler.make_due(workflow)
    receipts: list[str] = []
    for number in range(4):
        delivery = await bench.take(workflow)
        same(
            (delivery.attempt, delivery.lapses),
            (1 + number, number),
            f"attempt and lapses after {number} lapses",
        )
        receipts.append(delivery.receipt)
        await lapse(bench)
    same(len(set(receipts)), 4, "how many receipts four deliveries have")


@shows("SCH-NEXT-DEEP", "meter")
async def a_take_touches_the_same_at_any_depth(bench: Bench) -> None:
    """What a take touches does not grow with the workflows that sleep, are due, pending or
    finished.
    """

    async def take() -> None:
        await bench.scheduler.done(await bench.take(wait=NOW))

    sizes = (1_000, 100_000) if bench.long else (60, 480)
    touched: list[int] = []
    done = 0
    for size in sizes:
        await _fill(bench, done, size // 4)
        done = size // 4
        # Warm up, since a server may plan its statements anew for the larger tables.
        for number in range(10):
            await bench.scheduler.make_due(f"warm {size} {number}")
            await take()
        touched.append(await touched_by_ten(bench, take, touched))
    holds(
        touched[1] <= allowed_after(touched[0]),
        f"ten takes touch at {sizes[1]} what they touch at {sizes[0]}: {touched[0]}",
        touched[1],
    )


async def _fill(bench: Bench, done: int, size: int) -> None:
    now = await bench.scheduler.now()
    for number in range(done, size):
        for kind in ("sleeps", "pending", "finished"):
            await bench.scheduler.make_due(f"{kind} {number}")
        for _ in range(3):
            delivery = await bench.take(wait=NOW)
            if delivery.workflow.startswith("sleeps"):
                await bench.scheduler.wake_at(delivery, now + LONG * 24)
            elif delivery.workflow.startswith("finished"):
                await bench.scheduler.done(delivery)
    for number in range(done, size):
        await bench.scheduler.make_due(f"due {number}")


# -------------------------------------------------------------------------------------------- renew


@shows("SCH-RENEW-NAME", short=True)
async def what_it_gives_is_current(bench: Bench) -> None:
    """The delivery that each renewal returns can be renewed and acknowledged; it is of the same
    workflow and count.
    """
    for answer in ("done", "wake_at", "give_up"):
        workflow = bench.workflow()
        await bench.scheduler.make_due(workflow)
        delivery = await bench.take(workflow)
        for _ in range(3):
            renewed = await answers(bench.scheduler.renew(delivery), "renew")
            same(
                (renewed.workflow, renewed.attempt, renewed.lapses),
                (workflow, 1, 0),
                "workflow, attempt and lapses of what renew returns",
            )
            delivery = renewed
        await _answer(bench, delivery, answer)
        await lapse(bench)
        await bench.nothing_due(f"{answer} acknowledged what the last renewal returned")


async def _answer(bench: Bench, delivery: Delivery, answer: str) -> None:
    """Acknowledges a delivery; the workflow is not due afterwards."""
    if answer == "done":
        await bench.scheduler.done(delivery)
    elif answer == "wake_at":
        await bench.scheduler.wake_at(delivery, await bench.scheduler.now() + LONG * 24)
    else:
        await bench.scheduler.give_up(delivery, "reason")


@shows("SCH-RENEW-NAME", short=True)
async def it_keeps_the_delivery(bench: Bench) -> None:
    """A delivery that is renewed every half lease goes to nobody else, until the renewals end."""
    workflow = bench.workflow()
    for window in bench.windows():
        store = await bench.open(lease=window)
        await store.scheduler.make_due(workflow)
        delivery = await bench.take(workflow, by=store.scheduler)
        for _ in range(5):
            watch = bench.stopwatch()
            delivery = await store.scheduler.renew(delivery)
            await bench.elapse(window / 2)
            again = await store.scheduler.next_delivery(NOW)
            if watch() >= window:
                await store.scheduler.done(again or delivery)
                break
            same(again, None, "next_delivery half a lease after a renewal")
        else:
            await bench.elapse(window)
            lapsed = await bench.take(workflow, by=store.scheduler)
            same(
                (lapsed.attempt, lapsed.lapses),
                (2, 1),
                "attempt and lapses when the renewals ended",
            )
            return


@shows("SCH-RENEW-SILENT", short=True)
async def on_a_lost_delivery_it_does_nothing(bench: Bench) -> None:
    """Renewing a delivery that was taken over, acknowledged or cancelled moves nobody's lease."""
    over, answered, cancelled = (bench.workflow(hint) for hint in ("over", "answered", "cancelled"))
    for workflow in (over, answered, cancelled):
        await bench.scheduler.make_due(workflow)
    taken = {delivery.workflow: delivery for delivery in [await bench.take() for _ in range(3)]}
    await bench.scheduler.done(taken[answered])
    await bench.scheduler.cancel(cancelled)
    await lapse(bench)
    rival = await bench.take(over)
    await bench.elapse(bench.scheduler.lease / 2)
    for delivery in taken.values():
        given = await answers(
            bench.scheduler.renew(delivery),
            f"renew of a delivery that is {delivery.workflow.split('-')[0]}",
        )
        same(
            given,
            delivery,
            f"what renew returns for a delivery that is {delivery.workflow.split('-')[0]}",
        )
    await bench.elapse(bench.scheduler.lease / 2)
    again = await bench.take(over)
    same(
        again.lapses,
        rival.lapses + 1,
        "the lapses of what was taken over and not renewed by its taker",
    )
    await bench.scheduler.done(again)
    await lapse(bench)
    await bench.nothing_due("the others were acknowledged and cancelled")


# ------------------------------------------------------------------------------------------ wake_at


@shows("SCH-WAKE-ANSWERS", short=True)
async def it_answers_and_sets_the_next(bench: Bench) -> None:
    """`wake_at` acknowledges the delivery, and the workflow is delivered once at its due time."""
    workflow = bench.workflow()
    await bench.scheduler.make_due(workflow)
    delivery = await bench.take(workflow)
    when = await bench.scheduler.now() + bench.scheduler.lease * 2
    await answers(bench.scheduler.wake_at(delivery, when), "wake_at")
    await bench.elapse(bench.scheduler.lease * 1.2)
    if await bench.scheduler.now() < when:
        same(
            await bench.scheduler.next_delivery(NOW),
            None,
            "next_delivery when the lease is over and the due time is not",
        )
    await bench.elapse(bench.scheduler.lease)
    again = await bench.take(workflow)
    same((again.attempt, again.lapses), (1, 0), "attempt and lapses of the next delivery")
    await bench.scheduler.done(again)
    await bench.nothing_due("the one wakeup was acknowledged")


@shows("SCH-WAKE-COUNT", short=True)
async def the_next_delivery_carries_the_count(bench: Bench) -> None:
    """The next delivery has the attempt and lapses given to `wake_at`. An expiry adds to both."""
    workflow = bench.workflow()
    await bench.scheduler.make_due(workflow)
    delivery = await bench.take(workflow)
    for attempt, lapses in ((1, 0), (2, 0), (7, 3), (7, 3), (1, 0), (30, 29)):
        await bench.scheduler.wake_at(
            delivery, await bench.scheduler.now(), attempt=attempt, lapses=lapses
        )
        delivery = await bench.take(workflow)
        same(
            (delivery.attempt, delivery.lapses),
            (attempt, lapses),
            "attempt and lapses after wake_at with them",
        )
    await lapse(bench)
    delivery = await bench.take(workflow)
    same(
        (delivery.attempt, delivery.lapses),
        (31, 30),
        "attempt and lapses after a lapse of (30, 29)",
    )
    await bench.scheduler.wake_at(delivery, await bench.scheduler.now())
    delivery = await bench.take(workflow)
    same(
        (delivery.attempt, delivery.lapses), (1, 0), "attempt and lapses after wake_at without them"
    )


@shows("SCH-WAKE-NOT-BEFORE", short=True)
async def not_before_it_is_due(bench: Bench) -> None:
    """A sleeper is delivered when its time has come by the store's clock, and not before."""
    workflow, past = bench.workflow(), bench.workflow("past")
    await bench.scheduler.make_due(workflow)
    delivery = await bench.take(workflow)
    when = await bench.scheduler.now() + bench.window
    await bench.scheduler.wake_at(delivery, when)
    for _ in range(3):
        given = await bench.scheduler.next_delivery(NOW)
        after = await bench.scheduler.now()
        holds(
            given is None or after >= when,
            f"not delivered before {when}",
            f"delivered at {after} at the latest",
        )
        if given is not None:
            break
        await bench.elapse(bench.window * 0.3)
    else:
        await bench.elapse(bench.window * 0.2)
        again = await bench.take(workflow)
        holds(again.due == when, f"the due time of the delivery is {when}", again)
    await bench.scheduler.make_due(past)
    delivery = await bench.take(past)
    await bench.scheduler.wake_at(delivery, await bench.scheduler.now() - LONG)
    await bench.take(past)


@shows("SCH-WAKE-NOT-BEFORE")
async def unless_something_else_makes_it_ready(bench: Bench) -> None:
    """`make_due` wakes a sleeping workflow before its due time."""
    workflow = bench.workflow()
    await bench.scheduler.make_due(workflow)
    await bench.scheduler.wake_at(await bench.take(workflow), await bench.scheduler.now() + LONG)
    await bench.nothing_due("it sleeps for an hour")
    await bench.scheduler.make_due(workflow)
    await bench.take(workflow)


@shows("SCH-WAKE-NEWER")
async def a_newer_wakeup_makes_it_due_at_once(bench: Bench) -> None:
    """A wakeup since the take overrides the due time of `wake_at`, and the passed counts stay."""
    workflow = bench.workflow()
    await bench.scheduler.make_due(workflow)
    delivery = await bench.take(workflow)
    await bench.scheduler.make_due(workflow)
    await bench.scheduler.wake_at(delivery, await bench.scheduler.now() + LONG, attempt=5, lapses=2)
    again = await bench.take(workflow)
    same((again.attempt, again.lapses), (5, 2), "attempt and lapses")
    await bench.scheduler.done(again)
    await bench.nothing_due("the newer wakeup was acknowledged")


@shows("SCH-WAKE-CANCELLED", short=True)
async def wake_at_reinstates_nothing(bench: Bench) -> None:
    """A workflow cancelled since its delivery was taken is not delivered, whatever wake_at says."""
    workflow = bench.workflow()
    await bench.scheduler.make_due(workflow)
    delivery = await bench.take(workflow)
    await bench.scheduler.cancel(workflow)
    await answers(
        bench.scheduler.wake_at(delivery, await bench.scheduler.now()),
        "wake_at of a cancelled workflow",
    )
    await bench.nothing_due("it was cancelled since its delivery was taken")
    await lapse(bench)
    await bench.nothing_due("it was cancelled since its delivery was taken, and the lease is over")


async def stale(bench: Bench, workflow: str) -> tuple[Delivery, Delivery]:
    """Returns a delivery that was taken over, and the one that took over."""
    await bench.scheduler.make_due(workflow)
    old = await bench.take(workflow)
    await lapse(bench)
    return old, await bench.take(workflow)


async def untouched(bench: Bench, new: Delivery, what: str) -> None:
    """Checks that a delivery is still out, expires on time, and is still the workflow's only
    wakeup.
    """
    await bench.nothing_due(f"after {what} with a stale receipt the taker still has it")
    await lapse(bench)
    again = await bench.take(new.workflow)
    same(
        (again.attempt, again.lapses),
        (new.attempt + 1, new.lapses + 1),
        f"attempt and lapses of what expired after {what} with a stale receipt",
    )
    await bench.scheduler.done(again)
    await bench.nothing_due("it was acknowledged")
    same(
        await bench.scheduler.given_up(new.workflow),
        None,
        f"the reason why it has failed, after {what} with a stale receipt",
    )


@shows("SCH-WAKE-STALE", short=True)
async def wake_at_with_a_stale_receipt_changes_nothing(bench: Bench) -> None:
    """`wake_at` with a stale receipt does not touch the current delivery."""
    old, new = await stale(bench, bench.workflow())
    for when in (await bench.scheduler.now() - LONG, await bench.scheduler.now() + LONG):
        await answers(bench.scheduler.wake_at(old, when, attempt=9), "wake_at with a stale receipt")
    await untouched(bench, new, "wake_at")


@shows("SCH-WAKE-STALE")
async def nor_what_was_answered(bench: Bench) -> None:
    """After done, a second acknowledgement of the same delivery wakes nothing; after wake_at it
    moves nothing.
    """
    workflow = bench.workflow()
    await bench.scheduler.make_due(workflow)
    delivery = await bench.take(workflow)
    await bench.scheduler.done(delivery)
    await answers(
        bench.scheduler.wake_at(delivery, await bench.scheduler.now()),
        "wake_at of an acknowledged delivery",
    )
    await bench.nothing_due("it was acknowledged")
    await bench.scheduler.make_due(workflow)
    delivery = await bench.take(workflow)
    await bench.scheduler.wake_at(delivery, await bench.scheduler.now() + LONG, attempt=2)
    await answers(
        bench.scheduler.wake_at(delivery, await bench.scheduler.now()),
        "a second wake_at of one delivery",
    )
    await bench.nothing_due("its next wakeup is in an hour, whatever an acknowledged delivery says")


# --------------------------------------------------------------------------------- done, give up, …


@shows("SCH-DONE-ANSWERS", short=True)
async def it_does_not_come_back(bench: Bench) -> None:
    """`done` ends a delivery for good, and the workflow's next wakeup is attempt one again."""
    workflow = bench.workflow()
    await bench.scheduler.make_due(workflow)
    await bench.scheduler.done(await bench.take(workflow))
    await bench.nothing_due("it was acknowledged")
    await lapse(bench)
    await bench.nothing_due("it was acknowledged, and the lease is over")
    await bench.scheduler.make_due(workflow)
    same((await bench.take(workflow)).attempt, 1, "the attempt of the next wakeup")


@shows("SCH-DONE-NEWER")
async def a_newer_wakeup_outlives_done(bench: Bench) -> None:
    """A wakeup since the take makes the workflow due immediately after `done`, as attempt one."""
    workflow = bench.workflow()
    await bench.scheduler.make_due(workflow)
    await bench.scheduler.wake_at(
        await bench.take(workflow), await bench.scheduler.now(), attempt=6, lapses=2
    )
    delivery = await bench.take(workflow)
    await bench.scheduler.make_due(workflow)
    await bench.scheduler.done(delivery)
    again = await bench.take(workflow)
    same(
        (again.attempt, again.lapses),
        (1, 0),
        "attempt and lapses of a wakeup that came before done",
    )


@shows("SCH-DONE-STALE", short=True)
async def done_with_a_stale_receipt_changes_nothing(bench: Bench) -> None:
    """`done` with a stale receipt leaves the current delivery, and loses no wakeup."""
    old, new = await stale(bench, bench.workflow())
    await answers(bench.scheduler.done(old), "done with a stale receipt")
    await untouched(bench, new, "done")


@shows("SCH-DONE-CANCELLED", short=True)
async def done_reinstates_nothing(bench: Bench) -> None:
    """`done` does not requeue a workflow that was cancelled since, even if a wakeup had come."""
    workflow = bench.workflow()
    await bench.scheduler.make_due(workflow)
    delivery = await bench.take(workflow)
    await bench.scheduler.make_due(workflow)
    await bench.scheduler.cancel(workflow)
    await answers(bench.scheduler.done(delivery), "done of a cancelled workflow")
    await bench.nothing_due("it was cancelled since its delivery was taken")
    await lapse(bench)
    await bench.nothing_due("it was cancelled, and the lease is over")


@shows("SCH-BURY-KEEPS", short=True)
async def it_is_given_up_with_its_reason(bench: Bench) -> None:
    """After `give_up` the workflow is not delivered, and every store object reads the reason."""
    workflow, other = bench.workflow(), await bench.open()
    await bench.scheduler.make_due(workflow)
    reason = "ValueError: \u00e9 " + "x" * 3_900
    await answers(bench.scheduler.give_up(await bench.take(workflow), reason), "give_up")
    await bench.nothing_due("it has failed")
    await lapse(bench)
    await bench.nothing_due("it has failed, and the lease is over")
    for store in (bench, other):
        same(await store.scheduler.given_up(workflow), reason, "the reason why it has failed")
    same(
        await bench.scheduler.given_up(bench.workflow()),
        None,
        "the reason of a workflow that has not failed",
    )


@shows("SCH-BURY-KEEPS")
async def a_wakeup_that_arrived_waits_with_it(bench: Bench) -> None:
    """A wakeup that came before `give_up` is not delivered, but the workflow can be revived."""
    workflow = bench.workflow()
    await bench.scheduler.make_due(workflow)
    delivery = await bench.take(workflow)
    await bench.scheduler.make_due(workflow)
    await bench.scheduler.give_up(delivery, "reason")
    await bench.nothing_due("it has failed, with a wakeup that came before")
    same(await bench.scheduler.given_up(workflow), "reason", "the reason why it has failed")
    await bench.scheduler.make_due(workflow, revive=True)
    await bench.scheduler.done(await bench.take(workflow))
    await bench.nothing_due("it was revived once")


@shows("SCH-BURY-CANCELLED", short=True)
async def give_up_reinstates_nothing(bench: Bench) -> None:
    """`give_up` neither fails nor requeues a workflow that was cancelled since its delivery."""
    workflow = bench.workflow()
    await bench.scheduler.make_due(workflow)
    delivery = await bench.take(workflow)
    await bench.scheduler.cancel(workflow)
    await answers(bench.scheduler.give_up(delivery, "reason"), "give_up of a cancelled workflow")
    same(await bench.scheduler.given_up(workflow), None, "the reason of a cancelled workflow")
    await lapse(bench)
    await bench.nothing_due("it was cancelled")


@shows("SCH-BURY-STALE", short=True)
async def give_up_with_a_stale_receipt_changes_nothing(bench: Bench) -> None:
    """`give_up` with a stale receipt leaves the current delivery, and fails nothing."""
    old, new = await stale(bench, bench.workflow())
    await answers(bench.scheduler.give_up(old, "stale"), "give_up with a stale receipt")
    same(
        await bench.scheduler.given_up(new.workflow),
        None,
        "the reason, after give_up with a stale receipt",
    )
    await untouched(bench, new, "give_up")


@shows("SCH-CANCEL-ALL", short=True)
async def every_wakeup_goes(bench: Bench) -> None:
    """Due, asleep, taken or failed: after cancel it is not delivered, and has not failed; others
    are untouched.
    """
    kinds = {hint: bench.workflow(hint) for hint in ("asleep", "taken", "failed", "due")}
    for hint in ("asleep", "taken", "failed"):
        await bench.scheduler.make_due(kinds[hint])
        delivery = await bench.take(kinds[hint])
        if hint == "asleep":
            await bench.scheduler.wake_at(delivery, await bench.scheduler.now() + bench.window / 2)
        elif hint == "failed":
            await bench.scheduler.give_up(delivery, "reason")
    await bench.scheduler.make_due(kinds["due"])
    other = bench.workflow("other")
    await bench.scheduler.make_due(other)
    for hint, workflow in kinds.items():
        await answers(bench.scheduler.cancel(workflow), f"cancel of a workflow that is {hint}")
    same(
        await bench.scheduler.given_up(kinds["failed"]), None, "the reason of a cancelled workflow"
    )
    await bench.scheduler.done(await bench.take(other))
    await bench.nothing_due("the others are cancelled")
    await lapse(bench)
    await bench.nothing_due("the others are cancelled, and every time and lease is over")


@shows("SCH-CANCEL-ALL")
async def and_a_new_wakeup_is_a_first(bench: Bench) -> None:
    """A wakeup after a cancel runs immediately, as attempt one; an unknown id is no error."""
    workflow = bench.workflow()
    await answers(bench.scheduler.cancel(workflow), "cancel of an unknown id")
    await bench.scheduler.make_due(workflow)
    await bench.scheduler.wake_at(
        await bench.take(workflow), await bench.scheduler.now() + LONG, attempt=8, lapses=3
    )
    await bench.scheduler.cancel(workflow)
    await bench.scheduler.make_due(workflow)
    again = await bench.take(workflow)
    same((again.attempt, again.lapses), (1, 0), "attempt and lapses of a new wakeup")


@shows("SCH-QUEUE-NAMED", "queues")
async def queues_do_not_see_each_other(bench: Bench) -> None:
    """A wakeup is delivered in its own queue; cancel, give up and a delivery in one leave the
    other's.
    """
    other = await bench.open(queue=f"{bench.at.queue}-other")
    both, mine = bench.workflow("both"), bench.workflow("mine")
    await bench.scheduler.make_due(mine)
    await bench.nothing_due("it was made due in another queue", by=other.scheduler)
    await bench.scheduler.done(await bench.take(mine))
    for store in (bench, other):
        await store.scheduler.make_due(both)
    await bench.scheduler.cancel(both)
    await bench.nothing_due("it was cancelled in this queue")
    await other.scheduler.give_up(await bench.take(both, by=other.scheduler), "reason")
    same(
        await bench.scheduler.given_up(both),
        None,
        "the reason in the queue where it has not failed",
    )
    same(
        await other.scheduler.given_up(both),
        "reason",
        "the reason in the queue where it has failed",
    )
