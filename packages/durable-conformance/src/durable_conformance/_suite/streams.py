"""Streams: what a workflow publishes while it runs."""

import asyncio
from asyncio.tasks import sleep
from datetime import timedelta
from functools import partial
from typing import cast

from durable_conformance._suite._common import begun, lists, require, superseded, unencodable
from durable_conformance._suite._edges import FULL_PAGE, all_pages, in_batches
from durable_conformance._support.case import shows
from durable_conformance._support.context import LONG, NOW, Bench
from durable_conformance._support.expect import NotApplicable, answers, fenced, holds, raises, same
from durable_core.contract import Durable, Published, StreamEnd, Streams, offers
from durable_core.errors import NotEncodable


async def read(
    bench: Bench, workflow: str, after: int = 0, limit: int = 10_000
) -> list[Published[object]]:
    """Returns what a workflow has published."""
    return list(
        await answers(bench.streams.published(workflow, after=after, limit=limit), "published")
    )


@shows("STR-PUBLISH-FENCED", "streams")
async def only_the_current_pass_publishes(bench: Bench) -> None:
    """A superseded pass gets Fenced and adds nothing, and so does a deleted one; a refused value
    adds nothing either.
    """
    old, new = await superseded(bench)
    await fenced(bench.streams.publish(old, "s", [1]), "publish by a superseded pass")
    await raises(
        bench.streams.publish(new, "s", [1, unencodable(bench)]),
        NotEncodable,
        "publish of what the codec refuses",
    )
    await raises(bench.streams.publish(new, "s", []), ValueError, "publish of nothing")
    same(await read(bench, new.workflow), [], "what was published")
    await answers(bench.streams.publish(new, "s", [1]), "publish by the current pass")
    await bench.checkpointer.discard(new.workflow)
    await fenced(
        bench.streams.publish(new, "s", [1]), "publish by a pass whose workflow was discarded"
    )


@shows("STR-PUBLISH-FENCED", "streams", short=True)
async def and_one_that_lapsed_too(bench: Bench) -> None:
    """A claim that expired and that nobody has taken since can still publish."""
    holder = await bench.claim(bench.workflow(), LONG, bench.window)
    await bench.elapse(bench.window)
    await answers(bench.streams.publish(holder, "s", [1]), "publish by an expired pass")


@shows("STR-PUBLISH-RISING", "streams")
async def numbers_rise_for_ever(bench: Bench) -> None:
    """Entry numbers rise across passes, a restart and a delete, and entries name their writer."""
    workflow, last = bench.workflow(), 0
    for life in ("first", "restarted", "deleted"):
        for step in ("a", "b"):
            holder = await bench.claim(workflow)
            given = await answers(bench.streams.publish(holder, step, [(life, 1), life]), "publish")
            new = await read(bench, workflow, after=last)
            same([one.value for one in new], [[life, 1], life], f"what is published after {last}")
            holds(
                last < new[0].number < new[1].number == given,
                f"numbers rise above {last}, the last is {given}",
                new,
            )
            same(
                {(one.step, one.token) for one in new},
                {(step, holder.token)},
                "step and token of the entries",
            )
            now = await bench.scheduler.now()
            holds(
                holder.at <= new[0].at <= new[1].at <= now,
                f"they have the store's time, from {holder.at} to {now}",
                new,
            )
            last = given
            if step == "a":
                await bench.checkpointer.release(holder)
            elif life == "first":
                await bench.checkpointer.restart(holder, 1)
                same(
                    len(await read(bench, workflow)),
                    4,
                    "how many entries there are after a restart",
                )
            else:
                await bench.durable.delete(workflow)


@shows("STR-PUBLISH-RISING")
async def when_store_objects_take_turns(bench: Bench) -> None:
    """A reader gets every entry of a workflow that moves back and forth between two workers."""
    require(bench, "streams")
    await _publish_in_turns(bench, await bench.open())


@shows("STR-PUBLISH-RISING", real=True)
async def when_processes_take_turns(bench: Bench) -> None:
    """A reader gets every entry of a workflow that moves back and forth between two processes."""
    require(bench, "streams")
    require(bench, "processes")
    await _publish_in_turns(bench, (await bench.process()).like(bench.durable))


async def _publish_in_turns(bench: Bench, other: Durable[object]) -> None:
    """Publishes from two workers in turn, to expose a store that reserves numbers in advance."""
    workflow, last = bench.workflow(), 0
    for end in ("release", "restart", "delete"):
        for turn, worker in enumerate((bench.durable, other) * 2):
            holder = await bench.claim(workflow, by=worker.checkpointer)
            streams = cast(Streams, worker.checkpointer)  # the harness offers streams
            value = f"turn {turn}, before a {end}"
            number = await answers(streams.publish(holder, "s", [value]), "publish")
            same(
                [one.value for one in await read(bench, workflow, after=last)],
                [value],
                f"what is published after {last}, when the next worker's entry has number {number}",
            )
            last = number
            if end == "release":
                await worker.checkpointer.release(holder)
            elif end == "restart":
                await worker.checkpointer.restart(holder, 1)
            else:
                await worker.delete(workflow)


@shows("STR-PUBLISH-RISING", "streams")
async def a_lost_number_is_not_given_out_again(bench: Bench) -> None:
    """A reader that has seen entries which the server then loses gets all later ones."""
    require(bench, "rewind")
    for lost in (2, 3):  # how many of the three entries are lost
        holder = await bench.claim(bench.workflow())
        await bench.streams.publish(holder, "s", ["first"])
        last = await bench.streams.publish(holder, "s", ["second", "third"])
        await bench.harness.lose_entries(bench.at, holder.workflow, lost)
        await bench.elapse(bench.window)  # a failover takes time, and numbers may follow the clock
        await answers(bench.streams.publish(holder, "s", ["new"]), "publish after a loss")
        new = await read(bench, holder.workflow, after=last)
        what = f"what is published after {last}, once {lost} entries up to that number are lost"
        same([one.value for one in new], ["new"], what)


@shows("STR-PUBLISH-RISING", "streams")
async def a_reader_misses_nothing(bench: Bench) -> None:
    """A reader that asks for entries after its last number misses none of concurrent branches."""
    holder = await bench.claim(bench.workflow())
    seen, last = list[object](), 0
    await bench.streams.publish(holder, "first", [(4, number) for number in range(10)])

    async def write(branch: int) -> None:
        for number in range(10):
            await bench.streams.publish(holder, f"branch {branch}", [(branch, number)])

    async with asyncio.TaskGroup() as group:
        writing = [group.create_task(write(branch)) for branch in range(4)]
        while len(seen) < 50:
            over = all(task.done() for task in writing)
            new = await bench.streams.published(holder.workflow, after=last, limit=7)
            if over and not new:
                break
            seen += [one.value for one in new]
            last = new[-1].number if new else last
            await sleep(0)  # or a read that never suspends would starve the writers
    same(
        sorted(map(str, seen)),
        sorted(str([branch, number]) for branch in range(5) for number in range(10)),
        "what a reader saw",
    )


@shows("STR-PUBLISH-KEEP", "streams")
async def the_last_stay(bench: Bench) -> None:
    """The last `keep` entries are there, and of older ones no more than a thousand."""
    holder = await bench.claim(bench.workflow())
    for number in range(4):
        await bench.streams.publish(
            holder, "s", list(range(number * 600, number * 600 + 600)), keep=50
        )
    left = [one.value for one in await read(bench, holder.workflow)]
    same(left[-50:], list(range(2_350, 2_400)), "the last fifty")
    holds(len(left) <= 1_050, "at most a thousand older ones are left", len(left))

    await in_batches(partial(bench.streams.publish, holder, "s", keep=50), [-1] * 2_400)
    entries: list[Published[object]] = await all_pages(
        lambda last: read(bench, holder.workflow, last.number if last else 0, FULL_PAGE), FULL_PAGE
    )
    holds(len(entries) <= 1_050, "no more are left after one large batch", len(entries))


@shows("STR-PUBLISH-APART", "streams")
async def they_are_no_records(bench: Bench) -> None:
    """Stream entries are not records: `load` omits them, and `discard` does not count them."""
    turn = await begun(bench)
    workflow = turn.holder.workflow
    await bench.streams.publish(turn.holder, "s", [1, 2, 3])
    same(await bench.checkpointer.load(workflow), {"input": 1}, "load after publish")
    same(
        list(await bench.checkpointer.history(workflow)),
        ["input"],
        "the keys of history after publish",
    )
    same(await bench.durable.delete(workflow), 1, "how many records a delete removes")
    same(await read(bench, workflow), [], "what is published of a deleted workflow")


@shows("STR-PUBLISH-APART", "streams", when=lists, short=True)
async def and_go_with_a_sweep(bench: Bench) -> None:
    """The catalog does not count stream entries, and `sweep` removes them."""
    turn = await begun(bench)
    workflow = turn.holder.workflow
    await bench.streams.publish(turn.holder, "s", [1, 2, 3])
    same(
        [one.records for one in await bench.catalog.workflows(prefix=workflow)],
        [1],
        "how many records are listed",
    )
    await bench.durable.finish(turn, "done")
    same(len(await read(bench, workflow)), 3, "how many entries a finished workflow has")
    await bench.elapse(bench.window / 10)
    same(await bench.catalog.sweep(await bench.scheduler.now()), 1, "how many a sweep took")
    same(await read(bench, workflow), [], "what is published of a purged workflow")


@shows("STR-READ", "streams", real=True)
async def it_waits_for_the_first(bench: Bench) -> None:
    """`published` returns existing entries immediately, or else waits for the first."""
    other, holder = await bench.open(), await bench.claim(bench.workflow())
    reader = other.checkpointer
    assert isinstance(reader, Streams)
    same(
        list(await answers(reader.published(holder.workflow), "published without a wait")),
        [],
        "what is there at first",
    )
    same(
        list(await reader.published(holder.workflow, wait=timedelta(milliseconds=10))),
        [],
        "what is there after a short wait",
    )
    waiting = asyncio.create_task(reader.published(holder.workflow, wait=LONG))
    await sleep(0.02)
    holds(not waiting.done(), "it waits while there is nothing", waiting)
    number = await bench.streams.publish(holder, "s", [1])
    found = await answers(waiting, "published, when something is published meanwhile")
    same([(one.number, one.value) for one in found], [(number, 1)], "what it gives")
    await bench.streams.publish(holder, "s", [2, 3])
    found = await answers(
        reader.published(holder.workflow, after=number, wait=LONG, limit=1),
        "published, with something there",
    )
    same([one.value for one in found], [2], "what it gives with a limit of one")
    same(await bench.checkpointer.load(holder.workflow, skip=0), {}, "load")
    await bench.no_turn("nothing woke the workflow", wait=NOW)


@shows("STR-READ", real=True)
async def a_reader_sees_another_process(bench: Bench) -> None:
    """A reader that waits gets what a worker in another process publishes."""
    require(bench, "streams")
    require(bench, "processes")
    worker = await bench.process()
    holder = await bench.claim(bench.workflow(), by=worker.checkpointer)
    waiting = asyncio.create_task(bench.streams.published(holder.workflow, wait=LONG))
    await bench.elapse(bench.window)
    await worker.ask("checkpointer", "publish", (holder, "s", [1]), {})
    found = await answers(waiting, "published, when another process publishes meanwhile")
    same([one.value for one in found], [1], "what it gives")


@shows("STR-END", "streams")
async def the_last_number_is_that_of_the_latest_entry(bench: Bench) -> None:
    """`last_number` is that of the workflow's latest entry, also after a restart, or else zero."""
    checkpointer = bench.checkpointer
    if not offers(checkpointer, StreamEnd):
        raise NotApplicable("the checkpointer has no last_number()")
    last_number = checkpointer.last_number
    turn, other = await begun(bench), await bench.claim(bench.workflow())
    workflow = turn.holder.workflow
    same(await answers(last_number(workflow), "last_number"), 0, "the number without an entry")
    await bench.streams.publish(turn.holder, "s", [1, 2])
    last = await bench.streams.publish(turn.holder, "s", [3, 4, 5], keep=4)
    await bench.streams.publish(other, "s", [6])
    same(await last_number(workflow), last, "the number after publish")
    await bench.durable.restart(turn, 2)
    same(await last_number(workflow), last, "the number after a restart")
    await bench.durable.finish(await bench.turn(), "done")
    same(await last_number(workflow), last, "the number of a finished workflow")
    await bench.durable.delete(workflow)
    same(await last_number(workflow), 0, "the number of a deleted workflow")
