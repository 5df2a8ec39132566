"""The workflows of all queues by their names, and what workers announce about themselves."""

from dataclasses import replace
from datetime import timedelta
from itertools import product
from typing import get_args

from durable_conformance._suite.queues import one_in_each_state
from durable_conformance._support.case import shows
from durable_conformance._support.context import EVENTUALLY, LONG, NOW, Bench
from durable_conformance._support.expect import answers, holds, same
from durable_core.contract import Listed, NameCatalog, NameSeen, Roster, State

_COUNTED: tuple[State, ...] = "due", "failed", "retrying", "running", "sleeping"
# Ids that sort next to those of the workflow name `due`, each with its own workflow name.
_NEIGHBOURS = {"due": "", "due.x/1": "due.x", "due/a/b": "due", "due0": "", "d%_/é": "d%_"}


async def _fill_two_queues(bench: Bench) -> tuple[NameCatalog, str, str]:
    """Returns a catalog, its queue and another. Each has a workflow named after each state."""
    own, other = bench.at.queue, f"z-{bench.at.queue}"
    store = await bench.open(lease=LONG)
    await one_in_each_state(bench, store, "own")
    await one_in_each_state(bench, await bench.open(queue=other, lease=LONG), "other")
    await bench.elapse(timedelta(milliseconds=5))
    for workflow in _NEIGHBOURS:
        await store.arrive(workflow, "input", 1)
    await store.scheduler.make_due("finished/own")
    return bench.as_a(NameCatalog, store), own, other


@shows("CAT-NAMES", "queues", of=NameCatalog)
async def each_state_in_each_queue(bench: Bench) -> None:
    """Another queue's workflows count in their own states, and a finished one never counts."""
    catalog, own, other = await _fill_two_queues(bench)
    rows = await answers(catalog.counts_by_name(), "counts_by_name")
    promised = [
        NameSeen("", own, due=2),
        NameSeen("d%_", own, due=1),
        NameSeen("due", own, due=2),
        NameSeen("due", other, due=1),
        NameSeen("due.x", own, due=1),
        *(NameSeen("failed", queue, failed=1) for queue in (own, other)),
        *(NameSeen("retrying", queue, retrying=1) for queue in (own, other)),
        *(NameSeen("running", queue, running=1) for queue in (own, other)),
        *(NameSeen("sleeping", queue, sleeping=1) for queue in (own, other)),
    ]
    same([replace(one, oldest=None) for one in rows], promised, "the rows")
    same([one.oldest is not None for one in rows], [one.due > 0 for one in rows], "`oldest`")
    (first,) = await bench.catalog.workflows(prefix="due/own")
    same(rows[2].oldest, first.due, "`oldest` of two")


@shows("CAT-NAMES", of=NameCatalog)
async def a_claim_makes_a_due_workflow_running(bench: Bench) -> None:
    """A claim makes a due workflow count as running. A claim without any wakeup does not count."""
    catalog = bench.as_a(NameCatalog)
    same(list(await catalog.counts_by_name()), [], "the rows of an empty store")
    await bench.durable.arrive("job/1", "input", 1)
    await bench.checkpointer.claim("job/1", LONG, LONG)
    await bench.checkpointer.claim("job/2", LONG, LONG)
    promised = [NameSeen("job", bench.at.queue, running=1)]
    same(list(await catalog.counts_by_name()), promised, "the rows")
    running = await catalog.workflows_by_name(state="running")
    same([one.workflow for one in running], ["job/1"], "those that run")
    same(list(await catalog.workflows_by_name(state="due")), [], "those that are due")


@shows("CAT-FAILURES", "queues", of=NameCatalog)
async def those_of_another_queue_do_not_wait(bench: Bench) -> None:
    """A failed workflow of another queue is listed and counted as failed, and not as waiting."""
    began = await bench.scheduler.now()
    other = await bench.open(queue=f"z-{bench.at.queue}", lease=LONG)
    for store, workflow in (bench.durable, "here"), (other, "there"):
        await store.arrive(workflow, "input", 1)
        (turn,) = await answers(store.begin(EVENTUALLY, LONG), "begin")
        await store.fail(turn, "broken", None)
    failed = [one.workflow for one in await bench.catalog.workflows(state="failed")]
    same(failed, ["here", "there"], "those that have failed")
    same(list(await bench.catalog.workflows(state="waiting")), [], "those that wait")
    counts = await bench.catalog.counts()
    same((counts["failed"], counts["waiting"]), (2, 0), "how many have failed, and wait")
    minutes = await bench.catalog.ended(began - LONG)
    same(sum(minute.failed for minute in minutes), 2, "the failures of the last hour")


@shows("CAT-NAMED", "queues", of=NameCatalog)
async def every_combination_of_filters(bench: Bench) -> None:
    """Each list has what is counted under it, as the workflow's own queue shows it."""
    catalog, own, other = await _fill_two_queues(bench)
    workflows = [(workflow, name, own, "due") for workflow, name in _NEIGHBOURS.items()]
    for state in _COUNTED:
        workflows += [(f"{state}/own", state, own, state), (f"{state}/other", state, other, state)]
    states: list[State | None] = [None, *get_args(State)]
    for name, queue, wanted in product((None, "", "due", "failed"), (None, own, other), states):
        page = await answers(
            catalog.workflows_by_name(name=name, queue=queue, state=wanted), "workflows_by_name"
        )
        promised = [
            (workflow, "" if its_queue == own else its_queue, its_state)
            for workflow, its_name, its_queue, its_state in sorted(workflows)
            if name in (None, its_name) and queue in (None, its_queue)
            if wanted in (None, its_state)
        ]
        found = [(one.workflow, one.other_queue, one.state) for one in page]
        same(found, promised, f"the list of {name=}, {queue=}, state={wanted!r}")
    (failed,) = await catalog.workflows_by_name(queue=other, state="failed")
    same(failed.reason, "broken", "the reason of a failure in another queue")


@shows("CAT-NAMED", "queues", of=NameCatalog)
async def pages_of_several_queues(bench: Bench) -> None:
    """Pages that span several queues are full, and together they are the whole list."""
    catalog, _, _ = await _fill_two_queues(bench)
    every = [one.workflow for one in await catalog.workflows_by_name()]
    page: list[Listed] = []
    for first in range(0, len(every) + 2, 2):
        after = page[-1].workflow if page else None
        page = list(await catalog.workflows_by_name(after=after, limit=2))
        same([one.workflow for one in page], every[first : first + 2], f"the page after {after!r}")


@shows("CAT-ANNOUNCE", "queues", of=Roster)
async def one_profile_for_each_worker_and_queue(bench: Bench) -> None:
    """A new announcement replaces a worker's profile. "No names" and "all names" stay distinct."""
    own, other = bench.at.queue, f"z-{bench.at.queue}"
    here, there = bench.as_a(Roster), bench.as_a(Roster, await bench.open(queue=other))
    await there.announce("a", 3, None, LONG)
    await here.announce("b\0", 1, [], LONG)
    await here.announce("a", 1, ["old"], LONG)
    await here.announce("a", 50, ["", 'é "x", y'], LONG)
    found = await answers(there.roster(), "roster")
    same(
        [(one.worker, one.queue, one.concurrency, one.names, one.is_active) for one in found],
        [
            ("a", own, 50, ("", 'é "x", y'), True),
            ("a", other, 3, None, True),
            ("b\\x00", own, 1, (), True),
        ],
        "the profiles",
    )


@shows("CAT-ROSTER", of=Roster)
async def an_inactive_worker_stays(bench: Bench) -> None:
    """The roster keeps a worker that has announced its end, and one that has fallen silent."""
    roster = bench.as_a(Roster)
    before = await bench.scheduler.now()
    await roster.announce("silent", 1, None, timedelta(milliseconds=1))
    await roster.announce("stopped", 1, None, LONG)
    await roster.announce("stopped", 1, None, NOW)
    await bench.elapse(timedelta(milliseconds=20))
    found = await answers(roster.roster(), "roster")
    promised = [("silent", False), ("stopped", False)]
    same([(one.worker, one.is_active) for one in found], promised, "the profiles")
    holds(abs(found[0].at - before) < EVENTUALLY * 10, "`at` is the store's time", found[0].at)


@shows("CAT-ROSTER", "clock", of=Roster)
async def a_profile_goes_after_ten_minutes(bench: Bench) -> None:
    """A worker's profile is still listed after nine minutes, and gone after eleven."""
    roster = bench.as_a(Roster)
    await roster.announce("w", 1, None, NOW)
    await bench.elapse(timedelta(minutes=9))
    same(len(await roster.roster()), 1, "the profiles after nine minutes")
    await bench.elapse(timedelta(minutes=2))
    same(list(await roster.roster()), [], "the profiles after eleven minutes")
