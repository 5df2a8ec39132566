"""Orders whose saga ships with `finish`. Nothing excuses a fault."""

from collections.abc import Iterator

from conformance.scenarios.operators.family import ROOT, family
from conformance.scenarios.operators.fates import DIES, DOWN, GIVES_UP, SLOW
from conformance.scenarios.operators.library.declared_sagas import RULES, undo
from conformance.scenarios.operators.library.sagas import FOREVER
from conformance.scenarios.operators.move import Move
from conformance.scenarios.operators.services import call, mistake, step
from durable_flow import Run, Saga, workflow

FATES = {"ship": DOWN | GIVES_UP | SLOW | DIES, "invoice": DOWN | SLOW, "refund": DOWN}


def refunds_no_lost_shipment(move: Move) -> Iterator[str]:
    world = move.after.world
    is_given_up = any(one.command.given_up == "ship" for one in move.way)
    is_refused = any(one.fates.script.get("ship") is GIVES_UP for one in move.way)
    if {"ship", "refund"} <= set(world.done) and not (is_given_up or is_refused):
        yield "it has shipped and refunded, and nobody has said that it had not shipped"


def is_on_the_side_shown(move: Move) -> Iterator[str]:
    shown, done = move.before.shown.get(ROOT, ""), move.after.world.done
    if "past its point of no return" in shown and "refund" in done:
        yield "it is undone past its point of no return"
    is_before = "not reached its point of no return" in shown
    if is_before and move.command.verb == "cancel" and "ship" in done:
        yield "it ships after a cancel before its point of no return"


def order_with(*, before=lambda: None, past=lambda: None):
    @workflow
    async def order(run: Run) -> None:
        async with Saga(run) as saga:
            undo(saga, run, "refund")
            await step(run, "charge", retry=FOREVER)
            before()
            await saga.finish("ship", call, run.workflow, "ship", retry=FOREVER)
            past()
            await step(run, "invoice", retry=FOREVER)

    return [order]


def finishing(**options):
    rules = *RULES, refunds_no_lost_shipment, is_on_the_side_shown
    return family(FATES, is_strict=True, may_crash_at_ends=True, rules=rules, **options)


@finishing()
def finish_of_a_checkout():
    return order_with()


@finishing(depth=2, has_deadline=True)
def finish_with_a_deadline():
    return order_with()


@finishing(depth=2)
def finish_below_a_bug():
    return order_with(before=mistake)


@finishing(depth=2)
def finish_above_a_bug():
    return order_with(past=mistake)
