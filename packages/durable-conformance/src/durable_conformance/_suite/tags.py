"""Tags, and the search by tag and by part of an id."""

from collections.abc import Mapping
from datetime import timedelta

from durable_conformance._suite._common import begun, started, superseded
from durable_conformance._suite._edges import SEVERAL
from durable_conformance._support.case import shows
from durable_conformance._support.context import LONG, NOW, Bench
from durable_conformance._support.expect import answers, fenced, holds, raises, same
from durable_core.contract import Start, Starter, State, Tags, Turn
from durable_core.keys import INPUT


async def tagged(bench: Bench, tags: Mapping[str, str]) -> Turn:
    """Begins a turn of a new workflow, and tags it."""
    turn = await begun(bench)
    await answers(bench.as_a(Tags).tag(turn.holder, tags), "tag")
    return turn


async def nearly_alike(bench: Bench) -> tuple[dict[str, str], str]:
    """Returns several tags and the only workflow with all of them. Others differ in one each."""
    tags = {f"tag {number}": "1" for number in range(SEVERAL)}
    workflows = [bench.workflow("alike/") for _ in range(SEVERAL + 1)]
    for workflow, own in zip(workflows, [tags, *(tags | {one: "2"} for one in tags)], strict=True):
        await bench.durable.arrive(workflow, INPUT, 1)
        await bench.as_a(Tags).tag((await bench.turn(workflow)).holder, own)
    return tags, workflows[0]


async def has(bench: Bench, workflow: str, promised: Mapping[str, str], when: str) -> None:
    """Checks that a workflow has exactly these tags."""
    tags = await answers(bench.as_a(Tags).tags_of(workflow), "tags_of")
    same(sorted(tags.items()), sorted(promised.items()), f"the tags {when}")


async def found(
    bench: Bench,
    tags: Mapping[str, str] | None = None,
    *,
    contains: str = "",
    prefix: str = "",
    state: State | None = None,
) -> list[str]:
    """Returns the sorted ids that match, read in pages of two."""
    ids = list[str]()
    while page := await bench.as_a(Tags).workflows(
        tags=tags,
        contains=contains,
        prefix=prefix,
        state=state,
        after=ids[-1] if ids else None,
        limit=2,
    ):
        holds(len(page) <= 2 and len(ids) < 100, "pages of two, which end", page)
        ids += [one.workflow for one in page]
    return sorted(ids)


@shows("TAG-SET", of=Tags)
async def it_sets_replaces_and_removes(bench: Bench) -> None:
    """Only the named tags change, a value may be empty, and an invalid call changes none."""
    holder = (await tagged(bench, {"a": "1", "b": "2", "c": "3"})).holder
    store = bench.as_a(Tags)
    await store.tag(holder, {"a": "one", "b": None, "d": "", "unknown": None})
    await store.tag(holder, {})
    await raises(store.tag(holder, {"a": "x", "e": "\0"}), ValueError, "tag with a NUL")
    await has(bench, holder.workflow, {"a": "one", "c": "3", "d": ""}, "after a second call")


@shows("TAG-SET", of=Tags)
async def a_superseded_pass_sets_none(bench: Bench) -> None:
    """`tag` by a superseded pass raises Fenced, and sets no tag."""
    old, _ = await superseded(bench)
    await fenced(bench.as_a(Tags).tag(old, {"a": "1"}), "tag by a superseded pass")
    await has(bench, old.workflow, {}, "after a fenced call")


@shows("TAG-SET", of=Tags)
async def a_deleted_workflow_gets_none(bench: Bench) -> None:
    """`tag` for a deleted workflow raises Fenced, although no other pass has followed."""
    holder = (await begun(bench)).holder
    await bench.durable.delete(holder.workflow)
    await fenced(bench.as_a(Tags).tag(holder, {"a": "1"}), "tag after a delete")
    await has(bench, holder.workflow, {}, "after a fenced call")


@shows("TAG-KEPT", of=Tags)
async def until_the_workflow_goes(bench: Bench) -> None:
    """Tags are not records, and outlive a restart and the end until the workflow is removed."""
    tags = {"customer": "42"}
    for end in ("delete", "discard", "sweep"):
        turn = await tagged(bench, tags)
        workflow = turn.holder.workflow
        same(await bench.checkpointer.load(workflow), {"input": 1}, "load of a tagged workflow")
        await bench.durable.restart(turn, 2)
        await bench.durable.finish(await bench.turn(workflow), "done")
        await has(bench, workflow, tags, "after a restart and the end")
        if end == "delete":
            await bench.durable.delete(workflow)
        elif end == "discard":
            await bench.checkpointer.discard(workflow)
        else:
            await bench.catalog.sweep(await bench.scheduler.now() + LONG)
        await bench.checkpointer.supply(workflow, "input", "another life")
        await has(bench, workflow, {}, f"after {end}")
        same(await found(bench, tags), [], f"what the tag finds after {end}")


@shows("TAG-KEPT", of=Starter)
async def those_of_the_start_that_counts(bench: Bench) -> None:
    """A second start brings no tags, and a new run has only its own."""
    if not isinstance(bench.durable, Tags):
        return
    workflow, starter = bench.workflow(), bench.as_a(Starter)
    await starter.start_many([Start(workflow, tags={"a": "1"}), Start(workflow, tags={"b": "2"})])
    await starter.deliver_or_start(Start(workflow, tags={"c": "3"}), "to a running workflow")
    await has(bench, workflow, {"a": "1"}, "of the first start")
    await bench.durable.finish(await bench.turn(workflow), "done")
    await starter.deliver_or_start(Start(workflow, tags={"d": "4"}), "to a finished workflow")
    await has(bench, workflow, {"d": "4"}, "of a new run")
    same(await found(bench, {"a": "1"}), [], "what a tag of the old run finds")
    same(await found(bench, {"d": "4"}), [workflow], "what a tag of the new run finds")


@shows("TAG-FIND", of=Tags)
async def every_filter_counts(bench: Bench) -> None:
    """Tags combine with each other, with the state, the prefix and a part of the id, over pages."""
    turns = [await tagged(bench, {"shop": "a", "even": str(n % 2 == 0)}) for n in range(5)]
    ids = [turn.holder.workflow for turn in turns]
    await tagged(bench, {"shop": "b", "even": "True"})
    await bench.durable.finish(turns[4], "done")
    shop = {"shop": "a"}
    same(await found(bench, shop), sorted(ids), "what one tag finds")
    same(await found(bench, {**shop, "even": "True"}), sorted(ids[::2]), "what two tags find")
    same(await found(bench, shop, state="finished"), ids[4:], "what a tag and a state find")
    same(await found(bench, shop, prefix=ids[3]), ids[3:4], "what a tag and a prefix find")
    same(await found(bench, shop, contains=ids[3][1:]), ids[3:4], "what a tag and a part find")
    await bench.as_a(Tags).tag(turns[0].holder, {"shop": "c"})
    await bench.as_a(Tags).tag(turns[1].holder, {"shop": None})
    same(await found(bench, shop), sorted(ids[2:]), "what a tag finds after it was changed")


@shows("TAG-FIND", of=Tags)
async def each_of_several_tags_counts(bench: Bench) -> None:
    """A search for several tags leaves out a workflow that differs in any one of them."""
    tags, workflow = await nearly_alike(bench)
    same(await found(bench, tags), [workflow], f"what {len(tags)} tags find")


@shows("TAG-FIND", of=Tags)
async def only_the_exact_name_and_value(bench: Bench) -> None:
    """No separator, wildcard, prefix or letter case makes two tags alike."""
    pairs = [("a", "b=c"), ("a=b", "c"), ("a", "b:c"), ("a:b", "c"), ("a", "b"), ("a", "B")]
    pairs += [("a", "%"), ("a", "*"), ("a", ""), ("{é}", "'\"\\\n")]
    turns = [await tagged(bench, dict([pair])) for pair in pairs]
    for pair, turn in zip(pairs, turns, strict=True):
        same(await found(bench, dict([pair])), [turn.holder.workflow], f"what {pair} finds")


@shows("TAG-FIND", "queues", of=Tags)
async def from_another_queue(bench: Bench) -> None:
    """A workflow that waits in one queue is found from another."""
    turn = await tagged(bench, {"a": "1"})
    await bench.durable.pause(turn, None)
    other = bench.as_a(Tags, await bench.open(queue=f"other-{bench.at.queue}"))
    page = await other.workflows(tags={"a": "1"})
    same([one.workflow for one in page], [turn.holder.workflow], "what another queue finds")


@shows("TAG-CONTAINS", of=Tags)
async def any_part_and_no_wildcard(bench: Bench) -> None:
    """`contains` finds literal text at the start, in the middle and at the end of an id."""
    parts = ["%", "_", "*", "?", "[x]", "\\", ".", "É", "é", "Z", "{"]
    ids = {part: await started(bench, f"<{part}>") for part in parts}
    for part, workflow in ids.items():
        same(await found(bench, contains=f"{part}>"), [workflow], f"what {part!r} finds")
    everything = sorted(ids.values())
    same(await found(bench, contains="<"), everything, "what the start of the ids finds")
    same(await found(bench, contains=bench.at.name), everything, "what their end finds")
    same(await found(bench, contains="z>"), [], "what another letter case finds")
    same(await found(bench, contains="<", state="finished"), [], "what a part and a state find")


@shows("DUR-RETENTION", "retention", short=True)
async def only_what_has_finished_goes(bench: Bench) -> None:
    """A finished workflow goes with its tags while workers ask for work; the others stay."""
    retention = bench.window
    async with bench.opened(retention=retention, lease=LONG) as store:
        ids = {end: bench.workflow(end) for end in ("finished", "waiting", "failed")}
        for end, workflow in ids.items():
            await store.arrive(workflow, "input", 1)
            (turn,) = await answers(store.begin(LONG, LONG), "begin")
            if isinstance(store, Tags):
                await store.tag(turn.holder, {"end": end})
            if end == "finished":
                await store.finish(turn, "done")
            elif end == "waiting":
                await store.pause(turn, None)
            else:
                await store.fail(turn, "broken", None)
        for _ in range(40):
            await bench.elapse(retention / 2)
            await store.begin(NOW, LONG)
            if not await store.checkpointer.load(ids["finished"]):
                break
        same(await store.checkpointer.load(ids.pop("finished")), {}, "load after the retention")
        for end, workflow in ids.items():
            same(
                await store.checkpointer.load(workflow), {"input": 1}, f"load of one that is {end}"
            )
        if isinstance(store, Tags):
            same(await found(bench, {"end": "finished"}), [], "what its tag finds")


@shows("DUR-RETENTION", "retention")
async def not_before_the_period_is_over(bench: Bench) -> None:
    """A workflow that has just finished stays."""
    turn = await begun(bench)
    await bench.durable.finish(turn, "done")
    await bench.elapse(timedelta(milliseconds=2))
    async with bench.opened(retention=LONG) as store:
        await store.begin(NOW, LONG)
        records = await store.checkpointer.load(turn.holder.workflow)
    holds(bool(records), "a workflow stays for an hour after its end", "it is gone")
