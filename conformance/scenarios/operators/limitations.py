"""The known limitations that excuse a fault."""

from collections.abc import Callable
from dataclasses import dataclass

from conformance.scenarios.operators import rules
from conformance.scenarios.operators.command import Command
from conformance.scenarios.operators.family import ROOT
from conformance.scenarios.operators.fates import SLOW
from conformance.scenarios.operators.move import Move
from conformance.scenarios.operators.world import kind_of


@dataclass(frozen=True)
class Excuse:
    """`limitation` is an anchor in Known limitations. `applies` says whether a way has met it."""

    limitation: str
    rule: rules.Rule
    applies: Callable[[Move], bool]

    def __str__(self) -> str:
        return self.applies.__name__.strip("_")


def _was_warned(move: Move) -> bool:
    return move.after.world.is_warned and not move.command.is_safe


def _has_retried_parent_and_child(move: Move) -> bool:
    """One retry has paid the child's refund, and the other has shipped."""
    has_refunded = any(kind_of(service) == "refund" for service, _ in move.effects)
    is_in_the_child = all(attempt.workflow != ROOT for attempt in move.attempts)
    return move.command == Command.parse("retry --all --force") and has_refunded and is_in_the_child


def _has_forced_only_a_descendant(move: Move) -> bool:
    """It has shipped while the root was failed."""
    shipping = next(one for one in move.way if "ship" in one.after.world.done)
    is_alone = ROOT in shipping.before.failed and shipping.command.workflow not in (ROOT, None)
    return is_alone and not shipping.command.is_safe


_FORCED = "a-forced-retry-contradicts-a-refund"

EXCUSES = [
    Excuse(_FORCED, rules.ships_nothing_refunded, _was_warned),
    Excuse(_FORCED, rules.ships_nothing_refunded, _has_retried_parent_and_child),
    Excuse(_FORCED, rules.refunds_nothing_shipped, _was_warned),
    Excuse(_FORCED, rules.refunds_nothing_shipped, _has_forced_only_a_descendant),
]


def limitation_for(rule: rules.Rule, move: Move) -> str:
    """Returns what excuses a broken rule, or ""."""
    # with a slow step, a cancellation follows the command, and may be to blame
    is_only_safe = move.command.is_safe and not move.fates.include(SLOW)
    if move.family.is_strict or is_only_safe:
        return ""
    met = (one.limitation for one in EXCUSES if one.rule is rule and one.applies(move))
    return next(met, "")
