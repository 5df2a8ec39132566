"""The catalog's views: counts, recent, due and ended workflows, and workers."""

from collections import Counter
from datetime import datetime, timedelta

from durable_conformance._suite._common import begun, lists, started
from durable_conformance._suite.catalog import one_of_each
from durable_conformance._support.case import shows
from durable_conformance._support.context import LONG, NOW, Bench
from durable_conformance._support.expect import answers, holds, same
from durable_core.contract import Listed, Locator, Minute, Turn

MINUTE = timedelta(minutes=1)


async def everything(bench: Bench) -> list[Listed]:
    """Returns all workflows, page by page."""
    found, after = list[Listed](), None
    while page := await answers(
        bench.catalog.workflows(after=after, limit=5), "a page of workflows"
    ):
        found += page
        after = page[-1].workflow
    return found


@shows("CAT-QUEUE", "queues", when=lists)
async def one_of_another_queue_says_which(bench: Bench) -> None:
    """A failed, retrying or waiting workflow of another queue is listed with that queue's name."""
    name = f"{bench.at.queue}-other"
    other, own = await bench.open(queue=name), await begun(bench)
    await bench.durable.fail(own, "broken", None)
    for workflow, again_in in ("failed", None), ("retrying", LONG), ("waiting", None):
        await other.arrive(workflow, "input", 1)
        (turn,) = await answers(other.begin(LONG, LONG), "begin in another queue")
        await (
            other.pause(turn, None)
            if workflow == "waiting"
            else other.fail(turn, "broken", again_in)
        )
    promised = {own.holder.workflow: "", "failed": name, "retrying": name, "waiting": name}
    found = sorted((one.workflow, one.other_queue) for one in await everything(bench))
    same(found, sorted(promised.items()), "the other queue of each workflow")


@shows("CAT-QUEUE", "queues", of=Locator)
async def locate_shows_it_as_its_own_queue_does(bench: Bench) -> None:
    """From another queue, a workflow that sleeps has its state and its timer."""
    other = bench.as_a(Locator, await bench.open(queue=f"{bench.at.queue}-other"))
    turn = await begun(bench)
    await bench.durable.pause(turn, turn.holder.at + LONG)
    row = await answers(other.locate(turn.holder.workflow), "locate")
    shown = row and (row.state, row.due is not None, row.other_queue)
    same(
        shown,
        ("sleeping", True, bench.at.queue),
        "its state, whether it has a timer, and its queue",
    )
    same(await other.locate(bench.workflow()), None, "what locate gives for an unknown id")


@shows("CAT-LIST", when=lists)
async def one_that_failed_is_retrying(bench: Bench) -> None:
    """After `fail`, or a `pause` with a reason, a workflow is listed as retrying until due."""
    failed, paused, asleep = await begun(bench), await begun(bench), await begun(bench)
    later = await bench.scheduler.now() + LONG
    await bench.durable.fail(failed, "broken", LONG)
    await bench.durable.pause(paused, later, reason="broken")
    await bench.durable.pause(asleep, later)
    picked = await answers(
        bench.catalog.workflows(state="retrying"), "workflows with state='retrying'"
    )
    promised = sorted((failed.holder.workflow, paused.holder.workflow))
    same(sorted(one.workflow for one in picked), promised, "what is listed as retrying")
    same({one.state for one in picked}, {"retrying"}, "their state")
    picked = await answers(
        bench.catalog.workflows(state="sleeping"), "workflows with state='sleeping'"
    )
    same([one.workflow for one in picked], [asleep.holder.workflow], "what is listed as sleeping")
    await bench.scheduler.make_due(failed.holder.workflow)
    (one,) = await bench.catalog.workflows(prefix=failed.holder.workflow)
    same(one.state, "due", "the state of a workflow that failed and is due")


@shows("CAT-COUNTS", when=lists)
async def they_agree_with_the_list(bench: Bench) -> None:
    """`counts` agrees with the list, also where records and wakeup suggest different states."""
    nothing = await answers(bench.catalog.counts(), "counts of an empty store")
    same(set(nothing.values()), {0}, "the counts of an empty store")
    for _ in range(3):
        await bench.durable.fail(await begun(bench), "broken", LONG)
    finished = await begun(bench)
    await bench.durable.finish(finished, "done")
    ids = await one_of_each(bench, bench.workflow())
    await bench.scheduler.make_due(finished.holder.workflow)
    await bench.scheduler.make_due(bench.workflow("without-records"))
    await bench.claim(bench.workflow("only-claimed"))
    await bench.claim(ids["sleeping"])
    await bench.checkpointer.supply(bench.workflow("never-woken"), "k", 1)
    for state in ("failed", "running"):
        await bench.durable.arrive(ids[state], "late", 1)
    listed = Counter(one.state for one in await everything(bench))
    counted = await answers(bench.catalog.counts(), "counts")
    same(
        {state: counted[state] for state in nothing},
        {state: listed[state] for state in nothing},
        "how many are in each state",
    )
    holds(
        counted["finished"] == 2 and counted["retrying"] == 3,
        "two are finished and three are retrying",
        counted,
    )


@shows("CAT-RECENT", when=lists)
async def the_last_to_move_comes_first(bench: Bench) -> None:
    """`recent` orders by the latest start or end of a pass, and omits workflows that never ran."""
    turns = list[Turn]()
    for _ in range(6):
        turns.append(await begun(bench))
        await bench.elapse(timedelta(milliseconds=1))
    for turn in (turns[4], turns[1]):
        await bench.durable.pause(turn, None)
        await bench.elapse(timedelta(milliseconds=1))
    await bench.durable.finish(turns[2], "done")
    await started(bench, "never-begun")
    seen, before = list[Listed](), None
    while page := await answers(bench.catalog.recent(before=before, limit=4), "a page of recent"):
        holds(
            len(page) <= 4 and len(seen) < 12,
            "a page is no longer than its limit, and pages come to an end",
            page,
        )
        seen += page
        assert page[-1].moved is not None
        before = (page[-1].moved, page[-1].workflow)
    promised = [turns[number].holder.workflow for number in (2, 1, 4, 5, 3, 0)]
    same([one.workflow for one in seen], promised, "the workflows, the last to move first")
    same(seen[-1].moved, turns[0].holder.at, "when a workflow moved whose pass runs")
    same(
        [one.state for one in seen],
        ["finished", "waiting", "waiting", "running", "running", "running"],
        "their states",
    )


@shows("CAT-LIST", when=lists)
async def not_an_id_that_only_had_a_claim(bench: Bench) -> None:
    """An id that only had a claim, now released, appears in no view of the catalog."""
    catalog, holder = bench.catalog, await bench.claim(bench.workflow())
    await bench.checkpointer.release(holder)
    workflow = await started(bench)
    await bench.elapse(timedelta(milliseconds=5))  # a store may round a due time up
    same([one.workflow for one in await everything(bench)], [workflow], "the workflows")
    same(sum((await catalog.counts()).values()), 1, "the sum of the counts")
    due = await catalog.due(holder.at + LONG)
    same([one.workflow for one in due], [workflow], "the workflows that are due")
    same(list(await catalog.recent()), [], "the recent workflows")
    same(list(await catalog.ended(holder.at - LONG)), [], "the minutes with an end")
    same(list(await catalog.workers()), [], "the workers")


@shows("CAT-DUE", when=lists)
async def the_longest_due_comes_first(bench: Bench) -> None:
    """`due` lists the workflows that wait for a worker, oldest first, up to the given instant."""
    await bench.durable.pause(await begun(bench), await bench.scheduler.now() + LONG)
    ids = list[str]()
    for _ in range(5):
        ids.append(await started(bench))
        await bench.elapse(timedelta(milliseconds=1))
    await bench.claim(ids[1])
    every = await answers(bench.catalog.due(await bench.scheduler.now() + LONG), "due")
    promised = [ids[0], *ids[2:]]
    same([one.workflow for one in every], promised, "what is due, the longest due first")
    assert every[1].due is not None
    same(
        [one.workflow for one in await bench.catalog.due(every[1].due)],
        promised[:2],
        "what was due by then",
    )
    same(
        [one.workflow for one in await bench.catalog.due(every[1].due, limit=1)],
        promised[:1],
        "the first of them",
    )


@shows("CAT-ENDED", when=lists)
async def minute_by_minute(bench: Bench) -> None:
    """A finished or failed workflow is counted once, in the minute of its end, from an instant on;
    a deleted one is not.
    """
    ends = list[tuple[datetime, bool]]()
    for number in range(5):
        turn = await begun(bench)
        workflow = turn.holder.workflow
        if number % 2:
            await bench.durable.fail(turn, "broken", None)
            failure = await bench.catalog.failure(workflow)
            assert failure is not None
            ends.append((failure.at, True))
        else:
            await bench.durable.finish(turn, "done")
            ends.append(((await bench.checkpointer.history(workflow))["outcome:"].at, False))
        await bench.elapse(MINUTE / 2 if bench.manual else MINUTE / 60_000)
    late = await begun(bench)
    await bench.durable.fail(late, "broken", None)
    await bench.elapse(MINUTE if bench.manual else MINUTE / 60_000)
    await bench.checkpointer.supply(late.holder.workflow, "outcome:", "done by hand")
    ends.append(((await bench.checkpointer.history(late.holder.workflow))["outcome:"].at, False))
    gone = await begun(bench)
    await bench.durable.finish(gone, "done")
    await bench.durable.delete(gone.holder.workflow)
    for since, _ in ends:
        counted = Counter(
            (at.replace(second=0, microsecond=0), failed) for at, failed in ends if at >= since
        )
        minutes = sorted({minute for minute, _ in counted})
        promised = [
            Minute(minute, counted[minute, False], counted[minute, True]) for minute in minutes
        ]
        same(
            list(await answers(bench.catalog.ended(since), "ended")),
            promised,
            f"how many ended since {since}",
        )


@shows("CAT-WORKERS", when=lists)
async def who_holds_or_asks(bench: Bench) -> None:
    """`workers` lists each named worker that holds a workflow or has asked for one."""
    began = await bench.scheduler.now()
    await started(bench)
    (turn,) = await bench.durable.begin(NOW, LONG, worker="busy")
    await bench.durable.begin(NOW, LONG, worker="idle")
    await bench.durable.begin(NOW, LONG)
    await bench.claim(bench.workflow())
    seen = await answers(bench.catalog.workers(), "workers")
    same(
        [(one.worker, one.holds) for one in seen],
        [("busy", 1), ("idle", 0)],
        "the workers, and how many workflows each holds",
    )
    now = await bench.scheduler.now()
    holds(
        all(began - MINUTE <= one.at <= now for one in seen),
        f"they were heard of between {began} and {now}",
        seen,
    )
    await bench.durable.finish(turn, "done")
    same(
        [one.holds for one in await bench.catalog.workers()],
        [0, 0],
        "how many workflows each holds after the end",
    )
    if bench.manual:
        holder = await bench.checkpointer.claim(bench.workflow(), LONG, LONG, worker="long")
        holds(holder is not None, "a claim is granted", holder)
        await bench.elapse(6 * MINUTE)
        same(
            [one.worker for one in await bench.catalog.workers()],
            ["long"],
            "the workers six minutes later",
        )
