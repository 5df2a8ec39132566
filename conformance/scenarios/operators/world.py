"""What has happened outside the store, on one way through the commands."""

from dataclasses import dataclass, field
from typing import NamedTuple


class Attempt(NamedTuple):
    workflow: str
    service: str


def kind_of(service: str) -> str:
    """Returns "ship" for "ship a"."""
    return service.split()[0]


@dataclass
class World:
    """Each move works on a copy.

    Attributes:
        done: The services that have had their effect, in order.
        lost: Those of them whose worker has died before it recorded the result.
        in_doubt: Those of the lost ones that have had no attempt since.
        counted: The attempts of steps with `count_lost` or `at_most_once` since the last retry.
        failing: The calls whose last attempt has failed or is lost.
        orphans: The workflows whose lease a dead worker has.
        log: By workflow, its last lines.
        is_waived: The operator has chosen to go without the refund.
        is_warned: The operator has run something again in spite of a warning.
        is_fixed: A deploy has removed the family's `mistake`.
    """

    done: list[str] = field(default_factory=list)
    lost: set[str] = field(default_factory=set)
    in_doubt: set[str] = field(default_factory=set)
    counted: list[str] = field(default_factory=list)
    failing: set[Attempt] = field(default_factory=set)
    orphans: set[str] = field(default_factory=set)
    log: dict[str, list[str]] = field(default_factory=dict)
    is_waived: bool = False
    is_warned: bool = False
    is_fixed: bool = False
    is_overdue: bool = False
    has_crashed: bool = False

    def outline(self) -> tuple:
        """Returns what tells two states apart whose stores look alike."""
        services = map(frozenset, (self.done, self.lost, self.in_doubt, self.counted))
        return *services, self.is_waived, self.is_warned, self.is_fixed, self.is_overdue
