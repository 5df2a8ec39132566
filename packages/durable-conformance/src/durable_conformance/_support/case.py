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
    """One observation of one clause.

    `needs` are the hooks without which it is not covered; `when` says for which descriptions the
    clause applies; `real` asks for real time even where the store's clock could be moved; `short`
    says that windows and leases run out in it, which else they do not; `apart` names the mix of
    random programs that run instead of its body; `of` is the optional protocol that it shows.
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
        """Returns the test's name: the clause's id, then what is seen."""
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
    """Makes a case of a function that takes a `Bench` and asks for what one clause promises."""

    def register(body: Body) -> Body:
        case = Case(clause(name), body, frozenset(needs), when, real, short, apart, of)
        if _cases.setdefault(case.name, case).body.__code__ is not body.__code__:
            raise ValueError(f"two cases are called {case.name}")
        return body

    return register


def registered() -> Collection[Case]:
    """Returns the cases of the modules that have been imported."""
    return _cases.values()
