"""KeptSlots: reading the slots that were taken with `keep`, and ending them early."""

from collections.abc import Sequence
from datetime import timedelta

from durable_conformance._support.case import shows
from durable_conformance._support.context import LONG, Bench
from durable_conformance._support.expect import answers, holds, same
from durable_core.contract import KeptSlot, KeptSlots, Pass

CENTURY = timedelta(days=36_500)
MOMENT = timedelta(milliseconds=50)


async def keep(
    bench: Bench, holder: Pass, name: str, step: str, duration: timedelta | None = CENTURY
) -> KeptSlot:
    """Takes one of ten slots, and returns it as `kept` would."""
    refusal = await answers(bench.places.enter(holder, name, step, most=10, keep=duration), "enter")
    same(refusal, None, "what enter gives while slots are free")
    return KeptSlot(holder.workflow, step, holder.token)


async def are_kept(
    bench: Bench, promised: Sequence[KeptSlot], when: str, name: str = "limit", workflow: str = ""
) -> None:
    """Checks that `kept` returns exactly these slots."""
    found = await answers(bench.as_a(KeptSlots).kept(name, workflow), "kept")
    same(sorted(found, key=repr), sorted(promised, key=repr), f"the kept slots {when}")


@shows("PLC-KEPT", "places", of=KeptSlots)
async def of_a_name_or_of_one_workflow(bench: Bench) -> None:
    """`kept` omits slots without `keep`, of another name, or of a workflow with a longer id."""
    holder = await bench.claim(bench.workflow())
    longer = await bench.claim(holder.workflow + "0")
    own = [await keep(bench, holder, "limit", step) for step in ("a", "é \N{SNOWMAN}")]
    other = await keep(bench, longer, "limit", "a")
    await keep(bench, holder, "limit", "while it runs", None)
    await keep(bench, holder, "another limit", "b")
    await are_kept(bench, [*own, other], "of a name")
    await are_kept(bench, own, "of one workflow", workflow=holder.workflow)
    await are_kept(bench, [], "of a workflow that has none", workflow=bench.workflow())
    await are_kept(bench, [], "of a name that nobody has used", "unused")


@shows("PLC-KEPT", "places", of=KeptSlots)
async def until_their_time_is_over(bench: Bench) -> None:
    """A kept slot outlasts its pass, its workflow, and a shorter slot of the same limit."""
    holder = await bench.claim(bench.workflow())
    lasting = await keep(bench, holder, "limit", "long")
    await keep(bench, holder, "limit", "short", MOMENT)
    await bench.checkpointer.release(holder)
    await bench.durable.delete(holder.workflow)
    await bench.elapse(MOMENT * 2)
    await are_kept(bench, [lasting], "after a deletion, and the end of one")
    await are_kept(bench, [lasting], "of the deleted workflow", workflow=holder.workflow)


@shows("PLC-DROP", "places", of=KeptSlots)
async def only_that_slot(bench: Bench) -> None:
    """`drop` leaves slots that differ in name, workflow, step or token, also when repeated."""
    first = await bench.claim(bench.workflow())
    dropped = await keep(bench, first, "limit", "a")
    await keep(bench, first, "another limit", "a")
    staying = [await keep(bench, first, "limit", "b")]
    await bench.checkpointer.release(first)
    for workflow in first.workflow, bench.workflow():
        staying.append(await keep(bench, await bench.claim(workflow), "limit", "a"))
    for _ in range(2):
        await answers(bench.as_a(KeptSlots).drop("limit", dropped), "drop")
        await are_kept(bench, staying, "after one was dropped")
    await are_kept(bench, staying[:2], "of its workflow", workflow=first.workflow)
    await are_kept(bench, [dropped], "under another name", "another limit")


@shows("PLC-DROP", "places", of=KeptSlots)
async def it_frees_one_slot(bench: Bench) -> None:
    """`drop` frees exactly one slot, however often it is called, and none without `keep`."""
    holder = await bench.claim(bench.workflow())
    slots = [await keep(bench, holder, "limit", "a"), await keep(bench, holder, "limit", "b", None)]
    await keep(bench, holder, "limit", "c")
    for slot in slots * 2:
        await answers(bench.as_a(KeptSlots).drop("limit", slot), "drop")
    rivals = [await bench.claim(bench.workflow()) for _ in range(2)]
    entered = [await bench.places.enter(one, "limit", "s", most=3, keep=LONG) for one in rivals]
    same([refusal is None for refusal in entered], [True, False], "who gets a slot after a drop")


@shows("PLC-DROP", "places", of=KeptSlots)
async def it_can_be_taken_again(bench: Bench) -> None:
    """A step can take a dropped slot again, and the old slot's expiry does not end the new one."""
    holder = await bench.claim(bench.workflow())
    await keep(bench, holder, "limit", "another")
    slot = await keep(bench, holder, "limit", "a", MOMENT)
    await answers(bench.as_a(KeptSlots).drop("limit", slot), "drop")
    await keep(bench, holder, "limit", "a")
    await bench.elapse(MOMENT * 2)
    refusal = await bench.places.enter(await bench.claim(bench.workflow()), "limit", "s", most=2)
    holds(refusal is not None, "both slots are taken", refusal)


@shows("PLC-DROP", "places", of=KeptSlots)
async def also_the_only_slot_of_a_name(bench: Bench) -> None:
    """After a limit's only slot is dropped, it has none, and the same step can take one again."""
    holder = await bench.claim(bench.workflow())
    for _ in range(2):
        slot = await keep(bench, holder, "limit", "s")
        await are_kept(bench, [slot], "after enter")
        await answers(bench.as_a(KeptSlots).drop("limit", slot), "drop")
        await are_kept(bench, [], "after the only one was dropped")
