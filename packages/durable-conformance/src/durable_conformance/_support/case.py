"""`Case`, a test of one clause, and the decorator that registers a function as one."""

from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass
from typing import TYPE_CHECKING

from durable_conformance._store_clauses import Clause, clause
from durable_conformance.harness import Hook
from durable_core.contract import Description

if TYPE_CHECKING:
    from durable_conformance._support.context import Bench

type Body = Callable[["Bench"], Awaitable[None]]
type Applies = Callable[[Description], bool]


@dataclass(frozen=True, slots=True)
class Case:
    """One test of one clause.

    Attributes:
        needs: The harness hooks without which the case is "not covered".
        when: Says from the store's description whether the clause applies.
        real: Whether it needs real time, even if the store's clock could be moved.
        short: Whether it gets a lease so short that it can expire.
        apart: The name of a mix of random programs that run instead of `body`.
        of: The optional protocol that it tests.
    """

    clause: Clause
    body: Body
    needs: frozenset[Hook]
    when: Applies | None
    real: bool
    short: bool
    apart: str
    of: type | None = None

    @property
    def name(self) -> str:
        """Returns the test's name: the clause's id, then the name of the function."""
        return f"test_{self.clause.id.replace('-', '_')}_{self.body.__name__}"

    @property
    def promise(self) -> str:
        """Returns what the case looks at, in one sentence."""
        return (self.body.__doc__ or "").strip()


_cases: dict[str, Case] = {}


def shows(
    name: str,
    *needs: Hook,
    when: Applies | None = None,
    real: bool = False,
    short: bool = False,
    apart: str = "",
    of: type | None = None,
) -> Callable[[Body], Body]:
    """Registers the decorated function as a test of the clause `name`. See `Case` for options."""

    def register(body: Body) -> Body:
        case = Case(clause(name), body, frozenset(needs), when, real, short, apart, of)
        if _cases.setdefault(case.name, case).body.__code__ is not body.__code__:
            raise ValueError(f"two cases are called {case.name}")
        return body

    return register


def registered() -> Collection[Case]:
    """Returns the cases of the modules that have been imported."""
    return _cases.values()
