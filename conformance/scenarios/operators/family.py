"""Declares families."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from conformance.scenarios.operators.fates import Fate

ROOT = "order/1"


@dataclass(frozen=True)
class Family:
    """Workflows whose root is called `order`, and what may happen to them.

    Attributes:
        fates: What else a service may do than work. "ship" also stands for "ship a".
        depth: How many commands follow the start.
        has_deadline: The root has one, which passes during a slow step in place of a `cancel`.
        may_crash_at_ends: The worker may die just before the store has the root's failure, or the
            result of a descendant.
        is_strict: Nothing excuses a fault, and only `--give-up` or `delete` waives a refund.
        rules: Further rules, like those of the module `rules`.
    """

    name: str
    workflows: Sequence[Callable]
    fates: Mapping[str, Fate]
    depth: int = 3
    input: object = None
    has_deadline: bool = False
    may_crash_at_ends: bool = False
    is_strict: bool = False
    rules: Sequence[Callable] = ()

    def __str__(self) -> str:
        return self.name


FAMILIES: dict[str, Family] = {}


def family(fates: Mapping[str, Fate], **options):
    """Declares a function that returns the workflows. The options are those of `Family`."""

    def declare(define) -> Family:
        name = define.__name__
        assert name not in FAMILIES, f"the name {name} is taken"
        FAMILIES[name] = Family(name, define(), fates, **options)
        return FAMILIES[name]

    return declare
