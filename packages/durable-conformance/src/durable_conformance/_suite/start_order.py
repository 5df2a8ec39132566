"""The newest workflows of a name."""

from collections.abc import Mapping
from datetime import datetime, timedelta

from durable_conformance._suite.tags import nearly_alike
from durable_conformance._support.case import shows
from durable_conformance._support.context import Bench
from durable_conformance._support.expect import answers, same
from durable_core.contract import Catalog, Start, Starter, StartOrder, Tags

_MOMENT = timedelta(milliseconds=5)


def _order_of(bench: Bench) -> StartOrder:
    """Returns the part that has `newest`: the store, or a split store's checkpointer."""
    if isinstance(bench.durable, StartOrder):
        return bench.durable
    return bench.as_a(StartOrder, bench.checkpointer)


async def _ids(bench: Bench, prefix: str, tags: Mapping[str, str] | None = None) -> list[str]:
    page = await answers(_order_of(bench).newest(prefix, tags or {}, None, 100), "newest")
    return [workflow for _, workflow in page]


async def _pair(bench: Bench, workflow: str) -> tuple[datetime, str]:
    if isinstance(bench.durable, Catalog):
        (listed,) = await bench.durable.workflows(prefix=workflow, limit=1)
        if listed.first is not None:
            return listed.first, workflow
    first, *_ = (await bench.checkpointer.history(workflow)).values()
    return first.at, workflow


@shows("CAT-NEWEST", of=StartOrder)
async def the_first_record_gives_the_order(bench: Bench) -> None:
    """`newest` orders by the first record's time, and omits a workflow without records."""
    await bench.durable.arrive("a/5", "input", 1)
    turn = await bench.turn("a/5")
    for workflow in "a/9", "a/deleted", "a/1":
        await bench.elapse(_MOMENT)
        await bench.checkpointer.supply(workflow, "any key", 1)
    await bench.durable.finish(turn, "done")
    await bench.durable.delete("a/deleted")
    await bench.scheduler.make_due("a/empty")
    page = await answers(_order_of(bench).newest("a/", {}, None, 10), "newest")
    same(list(page), [await _pair(bench, one) for one in ("a/1", "a/9", "a/5")], "the pairs")


@shows("CAT-NEWEST", of=StartOrder)
async def a_restarted_workflow_is_there_once(bench: Bench) -> None:
    """`newest` lists a restarted workflow once, with the time that the catalog shows."""
    await bench.durable.arrive("a/1", "input", 1)
    for has_message in False, True:
        if has_message:
            await bench.durable.deliver("a/1", "unread")
        await bench.elapse(_MOMENT)
        await bench.durable.restart(await bench.turn("a/1"), 2)
        page = await answers(_order_of(bench).newest("a/", {}, None, 10), "newest")
        same(list(page), [await _pair(bench, "a/1")], "the pairs after a restart")


@shows("CAT-NEWEST", "queues", of=StartOrder)
async def every_queue_counts(bench: Bench) -> None:
    """A workflow of another queue is found."""
    other = await bench.open(queue=f"z-{bench.at.queue}")
    await other.arrive("a/1", "input", 1)
    same(await _ids(bench, "a/"), ["a/1"], "the workflows")


@shows("CAT-NEWEST-FILTER", of=StartOrder)
async def the_prefix_is_plain_text(bench: Bench) -> None:
    """The prefix of `newest` is literal, so similar names are left out. It may be a whole id."""
    own = ["a/%_", "a/%_/é", "a/xy", "a/\U0010ffff"]
    for workflow in *own, "a", "a.b/1", "a0", "ab/1", "A/1", "b/a/1":
        await bench.checkpointer.supply(workflow, "input", 1)
    same(sorted(await _ids(bench, "a/")), own, "the workflows of a name")
    same(sorted(await _ids(bench, "a/%_")), own[:2], "the workflows of a longer prefix")
    same(await _ids(bench, "c/"), [], "the workflows of an unknown name")


@shows("CAT-NEWEST-FILTER", of=StartOrder)
async def every_tag_counts(bench: Bench) -> None:
    """`newest` matches a tag's whole value. In a store without tags, no workflow has one."""
    await bench.checkpointer.supply("a/untagged", "input", 1)
    same(await _ids(bench, "a/", {"x": "1"}), [], "what an unknown tag finds")
    if not isinstance(bench.durable, Tags):
        return
    both = {"x": "1", "y": ""}
    tagged = {"a/2": both, "a/1": {"x": "1"}, "a/3": {"x": "12", "y": ""}, "b/1": both}
    for workflow, tags in tagged.items():
        await bench.elapse(_MOMENT)
        await bench.durable.arrive(workflow, "input", 1)
        turn = await bench.turn(workflow)
        await bench.durable.tag(turn.holder, tags)
        await bench.durable.finish(turn, None)
    same(await _ids(bench, "a/", {"x": "1"}), ["a/1", "a/2"], "what one tag finds")
    same(await _ids(bench, "a/", both), ["a/2"], "what two tags find")
    several, workflow = await nearly_alike(bench)
    same(await _ids(bench, "alike/", several), [workflow], f"what {len(several)} tags find")


@shows("CAT-NEWEST-PAGE", of=StartOrder)
async def pages_have_each_workflow_once(bench: Bench) -> None:
    """Pages have each workflow once, also with equal times, or if a page's last one is deleted."""
    promised: list[tuple[datetime, str]] = []
    for group in "201":
        await bench.elapse(_MOMENT)
        ids = [f"a/{key}{group}" for key in ("b", "é", "B", "10", "9 ", "\uffee", "\U0001f600")]
        if isinstance(bench.durable, Starter):
            await bench.durable.start_many([Start(workflow) for workflow in ids])
        else:
            for workflow in ids:
                await bench.durable.arrive(workflow, "input", None)
        promised += [await _pair(bench, workflow) for workflow in ids]
    promised.sort(reverse=True)
    before = None
    for first in range(0, len(promised), 2):
        page = await answers(_order_of(bench).newest("a/", {}, before, 2), "newest")
        same(list(page), promised[first : first + 2], f"the page before {before}")
        before = _, last = page[-1]
        if first == 2:
            await bench.durable.delete(last)
