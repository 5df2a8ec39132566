"""The catalog: listing workflows, and purging finished ones."""

import asyncio
from asyncio.tasks import sleep
from datetime import timedelta

from durable_conformance._suite._common import lists
from durable_conformance._support.case import shows
from durable_conformance._support.context import LONG, Bench
from durable_conformance._support.expect import Broken, answers, holds, same
from durable_core.contract import Listed, State, Turn

STATES: tuple[State, ...] = ("due", "running", "sleeping", "waiting", "failed", "finished")


async def one_of_each(bench: Bench, prefix: str) -> dict[State, str]:
    """Makes a workflow in each state; returns their ids by state."""
    ids: dict[State, str] = {state: f"{prefix}{state}" for state in STATES}
    turns: dict[str, Turn] = {}
    for state in ("running", "sleeping", "waiting", "failed", "finished"):
        await bench.durable.arrive(ids[state], "input", state)
        turns[state] = await bench.turn(ids[state])
    await bench.durable.pause(turns["sleeping"], await bench.scheduler.now() + LONG)
    await bench.durable.pause(turns["waiting"], None)
    await bench.durable.fail(turns["failed"], "reason", None)
    await bench.durable.finish(turns["finished"], "done")
    await bench.durable.arrive(ids["due"], "input", "due")
    return ids


async def listed(bench: Bench, workflow: str) -> Listed:
    """Returns what is listed of one workflow."""
    found = await answers(bench.catalog.workflows(prefix=workflow), "workflows")
    for one in found:
        if one.workflow == workflow:
            return one
    raise Broken(f"{workflow!r} is listed", str(found))


@shows("CAT-LIST", when=lists)
async def each_has_its_state(bench: Bench) -> None:
    """Due, running, sleeping, waiting, failed and finished are listed as such, with what belongs to
    the state.
    """
    ids = await one_of_each(bench, bench.workflow())
    for state, workflow in ids.items():
        one = await listed(bench, workflow)
        same(
            (one.state, one.records),
            (state, 2 if state == "finished" else 1),
            f"state and records of a workflow that is {state}",
        )
        same(
            one.reason,
            "reason" if state == "failed" else None,
            f"the reason of a workflow that is {state}",
        )
        holds(
            one.first is not None and one.last is not None and one.first <= one.last,
            "the times of first and last",
            one,
        )
        same(
            one.held_until is not None,
            state == "running",
            f"whether a workflow that is {state} is held until some time",
        )
        if state == "sleeping":
            holds(
                one.due is not None and one.due > await bench.scheduler.now(),
                "a sleeper is due later",
                one,
            )
    found = await bench.catalog.workflows(prefix=bench.workflow())
    same(list(found), [], "what is listed under a prefix that nobody has")


@shows("CAT-LIST", when=lists)
async def who_holds_it_is_named(bench: Bench) -> None:
    """The worker that `begin` or `claim` was given is shown while the claim is held, and nobody
    before and after.
    """
    for method in ("begin", "claim"):
        workflow = bench.workflow(method)
        await bench.durable.arrive(workflow, "k", 1)
        same(
            (await listed(bench, workflow)).worker, "", "the worker of a workflow that nobody holds"
        )
        if method == "begin":
            (turn,) = await bench.durable.begin(LONG, LONG, worker="host:17")
            holder = turn.holder
        else:
            given = await bench.checkpointer.claim(workflow, LONG, LONG, worker="host:17")
            assert given is not None
            holder = given
        same(
            (await listed(bench, workflow)).worker,
            "host:17",
            f"the worker of a workflow taken by {method}",
        )
        await bench.checkpointer.release(holder)
        same(
            (await listed(bench, workflow)).worker, "", "the worker of a workflow that was released"
        )
        await bench.durable.delete(workflow)


@shows("CAT-LIST", when=lists, short=True)
async def the_first_state_that_applies(bench: Bench) -> None:
    """A finished workflow that is made due is listed as finished, and a claimed one as running.

    One whose pass has expired is listed as due.
    """
    finished, running, lapsed = (bench.workflow(hint) for hint in ("finished", "running", "lapsed"))
    for workflow in (finished, running):
        await bench.durable.arrive(workflow, "k", 1)
        turn = await bench.turn(workflow)
        if workflow == finished:
            await bench.durable.finish(turn, 1)
    for workflow in (finished, running):
        await bench.durable.arrive(workflow, "late", 1)
    same(
        (await listed(bench, finished)).state,
        "finished",
        "the state of a finished workflow that was made due",
    )
    same(
        (await listed(bench, running)).state,
        "running",
        "the state of a workflow that runs and was made due",
    )
    await bench.durable.delete(running)
    await bench.durable.delete(finished)
    await bench.durable.arrive(lapsed, "k", 1)
    await bench.turn(lapsed)
    await bench.elapse(bench.scheduler.lease)
    same((await listed(bench, lapsed)).state, "due", "the state of a workflow whose turn expired")


@shows("CAT-LIST", when=lists)
async def one_that_began_again_after_its_wakeup_was_cancelled(bench: Bench) -> None:
    """A workflow that restarts after its wakeup was cancelled is listed as waiting."""
    workflow = bench.workflow()
    await bench.scheduler.make_due(workflow)
    turn = await bench.turn(workflow)
    await bench.scheduler.cancel(workflow)
    await bench.durable.restart(turn, 2)
    same(
        (await listed(bench, workflow)).state,
        "waiting",
        "the state of a workflow that began again without a wakeup",
    )


@shows("CAT-LIST", when=lists)
async def by_prefix_and_by_state(bench: Bench) -> None:
    """A prefix filter is literal text, not a pattern, and a state filter lists only that state."""
    prefix = bench.workflow()
    ids = await one_of_each(bench, f"{prefix}%")
    await bench.checkpointer.supply(f"{prefix}_other", "k", 1)
    under = await answers(bench.catalog.workflows(prefix=f"{prefix}%"), "workflows with a prefix")
    same(
        sorted(one.workflow for one in under),
        sorted(ids.values()),
        "what is listed under the prefix",
    )
    for state in STATES:
        picked = await answers(
            bench.catalog.workflows(prefix=f"{prefix}%", state=state),
            f"workflows with state={state!r}",
        )
        same([one.workflow for one in picked], [ids[state]], f"what is listed as {state}")
    await bench.checkpointer.supply(f"{ids['waiting']}!", "k", 1)
    (first,) = await answers(
        bench.catalog.workflows(prefix=ids["waiting"], limit=1),
        "workflows with an id as the prefix",
    )
    same(first.workflow, ids["waiting"], "what comes first under the prefix that is its id")


@shows("CAT-LIST", when=lists)
async def pages_skip_and_repeat_nothing(bench: Bench) -> None:
    """Page by page each workflow that was there all the while is listed once, though others are
    written meanwhile.
    """
    prefix = bench.workflow()
    names = [f"{prefix}{bench.random.randrange(10**6):06}" for _ in range(40)]
    for workflow in names:
        await bench.checkpointer.supply(workflow, "k", 1)
    seen, after, extra = list[str](), None, 0
    while page := await answers(
        bench.catalog.workflows(prefix=prefix, after=after, limit=7), "a page"
    ):
        holds(len(page) <= 7, "a page is no longer than its limit", len(page))
        seen += [one.workflow for one in page]
        after = page[-1].workflow
        await bench.checkpointer.supply(f"{prefix}{bench.random.randrange(10**6):06}x", "k", 1)
        extra += 1
        holds(extra < 40, "the pages come to an end", f"{extra} pages")
    same(
        sorted(name for name in seen if not name.endswith("x")),
        sorted(set(names)),
        "what the pages list, each once",
    )
    same(len(seen), len(set(seen)), "how many are listed, and how many different ones")


@shows("CAT-LIST", when=lists)
async def it_reads_only(bench: Bench) -> None:
    """After listing, records, claims and wakeups are as before, and nothing new is listed."""
    workflow = bench.workflow()
    await bench.durable.arrive(workflow, "k", 1)
    before = await bench.checkpointer.history(workflow)
    for _ in range(3):
        found = await bench.catalog.workflows(prefix=workflow)
        same(len(found), 1, "how many are listed")
    same(await bench.checkpointer.history(workflow), before, "history after listing")
    turn = await bench.turn(workflow)
    same((turn.delivery.attempt, turn.delivery.lapses), (1, 0), "attempt and lapses after listing")
    unknown = bench.workflow("unknown")
    await bench.checkpointer.load(unknown)
    await bench.checkpointer.discard(unknown)
    same(
        list(await bench.catalog.workflows(prefix=unknown)),
        [],
        "what is listed of an id that was only read and discarded",
    )


@shows("CAT-SWEEP", when=lists, short=True)
async def what_finished_before_goes(bench: Bench) -> None:
    """`sweep` purges finished workflows and no others, and returns their number."""
    ids = await one_of_each(bench, bench.workflow())
    await bench.elapse(bench.window / 10)
    removed = await answers(bench.catalog.sweep(await bench.scheduler.now()), "sweep")
    same(removed, 1, "how many a sweep took")
    for state, workflow in ids.items():
        same(
            bool(await bench.checkpointer.load(workflow)),
            state != "finished",
            f"whether a workflow that is {state} keeps its records",
        )
    same(await bench.durable.result(ids["finished"]), None, "result of a purged workflow")
    same(await bench.catalog.sweep(await bench.scheduler.now()), 0, "how many a second sweep took")


@shows("CAT-SWEEP", when=lists, short=True)
async def not_what_is_held_or_woken_again(bench: Bench) -> None:
    """A finished workflow that is claimed, or made due again, stays; and so does one that finished
    after the instant.
    """
    claimed, woken, younger = (bench.workflow(hint) for hint in ("claimed", "woken", "younger"))
    for workflow in (claimed, woken):
        await bench.durable.arrive(workflow, "k", 1)
        await bench.durable.finish(await bench.turn(workflow), 1)
    await bench.elapse(timedelta(milliseconds=20))
    instant = await bench.scheduler.now()
    await bench.elapse(timedelta(milliseconds=20))
    await bench.durable.arrive(younger, "k", 1)
    await bench.durable.finish(await bench.turn(younger), 1)
    await bench.claim(claimed)
    await bench.scheduler.make_due(woken)
    same(await answers(bench.catalog.sweep(instant), "sweep"), 0, "how many a sweep took")
    for workflow in (claimed, woken, younger):
        holds(bool(await bench.checkpointer.load(workflow)), f"{workflow!r} is kept", "it is gone")


@shows("CAT-SWEEP", when=lists, short=True)
async def what_is_not_finished_never_expires(bench: Bench) -> None:
    """However much time passes, an unfinished workflow keeps its records."""
    workflow = bench.workflow()
    await bench.checkpointer.supply(workflow, "k", 1)
    await bench.elapse(LONG * 24 * 400 if bench.manual else bench.window)
    await bench.catalog.sweep(await bench.scheduler.now())
    same(await bench.checkpointer.load(workflow), {"k": 1}, "load after a long time and a sweep")


@shows("CAT-SWEEP", when=lists, short=True)
async def many_go_while_others_are_written(bench: Bench) -> None:
    """A sweep over many, beside writes to others, takes all that finished and nothing else."""
    prefix = bench.workflow()
    for number in range(30):
        await bench.durable.arrive(f"{prefix}{number}", "k", 1)
        await bench.durable.finish(await bench.turn(), 1)
    await bench.elapse(timedelta(milliseconds=20))
    instant = await bench.scheduler.now()

    async def write() -> int:
        for number in range(30):
            await bench.checkpointer.supply(f"{prefix}new{number}", "k", 1)
            await sleep(0)
        return 0

    async with asyncio.TaskGroup() as group:
        sweeping = group.create_task(bench.catalog.sweep(instant))
        group.create_task(write())
    same(sweeping.result(), 30, "how many a sweep took")
    same(len(await bench.catalog.workflows(prefix=prefix, limit=100)), 30, "how many are left")
