"""The known limitations that excuse a fault."""

from collections.abc import Callable
from dataclasses import dataclass

from conformance.scenarios.operators import rules
from conformance.scenarios.operators.move import Move


@dataclass(frozen=True)
class Excuse:
    """`limitation` quotes a row of Known limitations. `applies` says whether a way has met it."""

    limitation: str
    rule: rules.Rule
    applies: Callable[[Move], bool]


def _was_warned(move: Move) -> bool:
    return move.after.world.is_warned


EXCUSES = [
    Excuse("ship a refunded order", rules.ships_nothing_refunded, _was_warned),
]


def limitation_for(rule: rules.Rule, move: Move) -> str:
    """Returns what excuses a broken rule, or ""."""
    if move.family.is_strict or move.command.is_safe:
        return ""
    met = (one.limitation for one in EXCUSES if one.rule is rule and one.applies(move))
    return next(met, "")
