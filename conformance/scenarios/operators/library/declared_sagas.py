"""Orders with a `Saga`, around ordinary steps, branches and children. Nothing excuses a fault."""

import asyncio
from collections.abc import Iterator
from functools import partial

from conformance.scenarios.operators.family import ROOT, family
from conformance.scenarios.operators.fates import DIES, DOWN, GIVES_UP, SLOW
from conformance.scenarios.operators.library.sagas import FATES, FOREVER, ship
from conformance.scenarios.operators.move import Move
from conformance.scenarios.operators.offers import printed_in
from conformance.scenarios.operators.services import call, mistake, step
from conformance.scenarios.operators.world import Attempt, kind_of
from conformance.scenarios.stories.library.shared import ONCE
from durable_core import Failed, GiveUp, keys
from durable_flow import BlockingRun, workflow
from durable_flow.runtime import Run, history
from durable_flow.saga import Saga, Undone

EVERY = {**FATES, "refund": DOWN | GIVES_UP | SLOW | DIES}
FEW = {"ship": DOWN | GIVES_UP | SLOW | DIES, "refund": DOWN}
FEWEST = {"ship": DOWN | SLOW, "refund": DOWN}

# Rules


def begins_nothing_after_an_undo(move: Move) -> Iterator[str]:
    tried = [attempt.service for one in move.way for attempt in one.attempts]
    later = tried[tried.index("refund") :] if "refund" in tried else []
    if {"ship", "mail"}.intersection(map(kind_of, later)):
        yield "it goes on after an attempt of the refund"


def undoes_all_in_reverse(move: Move) -> Iterator[str]:
    world = move.after.world
    if world.is_waived or "lock" not in world.done:
        return
    if Attempt(ROOT, "unlock") in move.attempts and "refund" not in world.done:
        yield "the undos are not in reverse"
    if ROOT not in move.after.open and "refund" in world.done and "unlock" not in world.done:
        yield "it has ended without its other undo"


def ends_as_cancelled(move: Move) -> Iterator[str]:
    state = move.after
    is_undone = "refund" in state.world.done and not state.world.is_fixed
    was_open = ROOT in move.before.open and ROOT not in move.before.world.orphans
    if is_undone and was_open and state.is_cancelled(ROOT) and ROOT not in state.open:
        ended = history.read_outcome(state.records[ROOT][keys.OUTCOME])
        if not isinstance(ended, Failed):
            yield "it is cancelled and undone, and has finished"


def offers_no_way_back(move: Move) -> Iterator[str]:
    state = move.after
    if ROOT in state.failed and state.members[ROOT].reason.startswith("undone: "):
        advice = "\n".join([state.shown[ROOT], *state.world.log.get(ROOT, ())])
        if any(command.verb in ("retry", "fork") for command in printed_in(advice)):
            yield "a retry or a fork is offered for an undone block"


def undoes_only_for_a_cancel(move: Move) -> Iterator[str]:
    if "refund" in move.after.world.done and not move.after.is_cancelled(ROOT):
        yield "an error that a retry may cure has led to an undo"


RULES = begins_nothing_after_an_undo, undoes_all_in_reverse, ends_as_cancelled, offers_no_way_back

# Workflows


def undo(saga: Saga, run, service: str) -> None:
    saga.undo(service, call, run.workflow, service, retry=FOREVER)


def order_of(deliver, when_undone=None):
    @workflow
    async def order(run: Run) -> None:
        try:
            async with Saga(run) as saga:
                undo(saga, run, "refund")
                await step(run, "charge", retry=ONCE)
                await deliver(run)
        except Undone:
            if when_undone is None:
                raise
            when_undone()
        else:
            await step(run, "mail")

    return order


@workflow(name="order")
async def order_with_two_undos(run: Run) -> None:
    async with Saga(run) as saga:
        undo(saga, run, "unlock")
        undo(saga, run, "refund")
        await step(run, "lock")
        await step(run, "charge")
        await ship(run)


@workflow(name="order")
def def_order(run: BlockingRun) -> None:
    with Saga(run) as saga:
        undo(saga, run, "refund")
        step(run, "charge", retry=ONCE)
        step(run, "ship", retry=ONCE)
    step(run, "mail")


async def ship_item(run: Run, item: str) -> None:
    await step(run, f"ship {item}", retry=ONCE)


async def when_packed(run: Run, service: str = "ship") -> None:
    await run.awaiting("packed", bool)
    await step(run, service, retry=ONCE)


async def after_packing(run: Run) -> None:
    await step(run, "pack")
    await ship_item(run, "b")


async def give_up(run: Run) -> None:
    await run.awaiting("packed", bool)
    raise GiveUp("too heavy")


async def ship_after_a_bug(run: Run) -> None:
    mistake()
    await ship(run)


def beside(branch):
    return order_of(lambda run: asyncio.gather(ship_item(run, "a"), branch(run)))


async def in_a_group(branch, run: Run) -> None:
    async with asyncio.TaskGroup() as group:
        for item in "ab":
            group.create_task(branch(run, item))


parcel = workflow(name="parcel")(ship_item)
shipment = workflow(name="shipment")(ship)


@workflow
async def delivery(run: Run) -> None:
    await run.child("send", shipment, 1)


@workflow
async def careful_shipment(run: Run) -> None:
    async with Saga(run) as saga:
        undo(saga, run, "recall")
        await ship(run)


def through(child):
    return order_of(lambda run: run.child("deliver", child, 1)), child


async def send(run: Run, item: str) -> None:
    await run.child(f"send {item}", parcel, item, item)


async def send_both(run: Run) -> None:
    await run.children("send", parcel, ["a", "b"])


# Families


def declare(name: str, fates, *workflows, rules=(), **options) -> None:
    def define():
        return workflows

    define.__name__ = f"block_{name}"
    strict = {"is_strict": True, "may_crash_at_ends": True, "rules": (*RULES, *rules)}
    family(fates, depth=2, **strict, **options)(define)


ship_b = partial(ship_item, item="b")
OF_BUGS = [undoes_only_for_a_cancel]

declare("of_steps", EVERY, order_of(ship))
declare("that_is_caught", FEW, order_of(ship, lambda: None))
declare("before_a_bug", FEWEST, order_of(ship, mistake))
declare("with_a_deadline", FEW, order_of(ship), has_deadline=True)
declare("with_two_undos", {**FEWEST, "unlock": DOWN | DIES}, order_with_two_undos)
declare("with_a_signal", FEW, order_of(when_packed))
declare("that_gives_up", EVERY, order_of(give_up))
declare("without_retry", FEWEST, order_of(partial(step, service="ship")), rules=OF_BUGS)
declare("with_a_bug", {"refund": DOWN}, order_of(ship_after_a_bug), rules=OF_BUGS)
declare("of_branches", FEW, beside(ship_b))
declare("of_uneven_branches", FEWEST, beside(after_packing))
declare("of_branches_without_retry", FEWEST, beside(partial(step, service="ship b")))
declare("of_branches_with_a_deadline", FEWEST, beside(ship_b), has_deadline=True)
declare("of_branches_with_a_signal", FEWEST, beside(partial(when_packed, service="ship b")))
declare("of_a_task_group", FEWEST, order_of(partial(in_a_group, ship_item)))
declare("of_a_child", FEW, *through(shipment))
declare("of_a_grandchild", FEWEST, *through(delivery), shipment)
declare("of_a_child_with_a_saga", {**FEWEST, "recall": DOWN}, *through(careful_shipment))
declare("of_children", FEWEST, order_of(send_both), parcel)
declare("of_children_with_a_deadline", FEWEST, order_of(send_both), parcel, has_deadline=True)
declare("of_a_group_of_children", FEWEST, order_of(partial(in_a_group, send)), parcel)
declare("in_a_def_workflow", FEW, def_order)
