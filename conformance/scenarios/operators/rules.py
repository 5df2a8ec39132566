"""What must hold after each move. A rule yields a complaint for each time that it is broken."""

from collections import Counter
from collections.abc import Callable, Iterator

from conformance.scenarios.operators.family import ROOT
from conformance.scenarios.operators.fates import INTERRUPTIONS
from conformance.scenarios.operators.move import Move
from conformance.scenarios.operators.state import State
from conformance.scenarios.operators.world import kind_of

Rule = Callable[[Move], Iterator[str]]


def comes_to_rest(move: Move) -> Iterator[str]:
    if move.is_looping:
        yield "the family does not come to rest"


def repeats_no_counted_step(move: Move) -> Iterator[str]:
    for service, attempts in Counter(move.after.world.counted).items():
        if attempts > 1:
            yield f"the counted step {service!r} begins again, and nobody has asked for that"


def repeats_no_effect(move: Move) -> Iterator[str]:
    may_repeat = {"alert", *move.after.world.lost}
    for service, earlier in move.effects:
        if service in earlier and service not in may_repeat:
            yield f"{service!r} happens twice, and no worker has died in it"


def ships_nothing_refunded(move: Move) -> Iterator[str]:
    for service, earlier in move.effects:
        refunds = {"refund", service.replace("ship", "refund")}
        if kind_of(service) == "ship" and refunds.intersection(earlier):
            yield "it ships after the refund"


def refunds_nothing_shipped(move: Move) -> Iterator[str]:
    for service, earlier in move.effects:
        if service == "refund" and "ship" in earlier and "ship" not in move.after.world.lost:
            yield "it refunds a shipped order"


def owes_no_refund(move: Move) -> Iterator[str]:
    world = move.after.world
    done = set(world.done)
    is_settled = done & {"ship", "refund"} or done >= {"ship a", "ship b"}
    has_ended = ROOT not in move.after.open if move.family.is_strict else not move.after.open
    if has_ended and "charge" in done and not is_settled and not world.is_waived:
        yield "it has ended, and has neither shipped nor refunded"


def waits_for_something(move: Move) -> Iterator[str]:
    state = move.after
    for member in state.open:
        is_suspended = state.members[member].state in ("waiting", "sleeping")
        branch = member, *state.descendants(member)
        if is_suspended and not any(_can_go_on(state, one) for one in branch):
            yield f"{member} waits for nothing"


def _can_go_on(state: State, member: str) -> bool:
    if member not in state.open:
        return False
    awaits_signal = any(wait.kind == "value" for wait in state.members[member].waiting)
    return awaits_signal or member in state.world.orphans or state.is_in_backoff(member)


def safely_retries_once(move: Move) -> Iterator[str]:
    """A child could be retried once by its id, and once more through its parent."""
    if move.command.is_safe and not move.fates.include(INTERRUPTIONS):
        for (workflow, service), attempts in Counter(move.attempts).items():
            if attempts > 1 and workflow != ROOT:
                yield f"{workflow} tries {service!r} {attempts} times"


def rules_for(move: Move) -> list[Rule]:
    if move.is_looping:
        return [comes_to_rest]
    if move.command.verb == "fork":  # it repeats steps on purpose
        advised = [ships_nothing_refunded] if move.command.offer else []
        return [waits_for_something, *advised]
    return [
        repeats_no_counted_step,
        repeats_no_effect,
        ships_nothing_refunded,
        refunds_nothing_shipped,
        owes_no_refund,
        waits_for_something,
        safely_retries_once,
        *move.family.rules,
    ]
