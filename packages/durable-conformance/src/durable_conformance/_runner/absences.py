"""Finds the features that a store lacks, so that their skipped tests are not reported as risks."""

from dataclasses import dataclass
from typing import Final

from durable_conformance._support.case import Case
from durable_conformance._support.protocols import can_file, has_finisher
from durable_conformance.harness import AnyHarness, Hook
from durable_core import contract
from durable_core.contract import Description, Durable, offers

OF_A_SERVER: Final[frozenset[Hook]] = frozenset({"wire", "kill"})


@dataclass(frozen=True, slots=True)
class Absences:
    """The optional protocols that a store lacks, and the harness hooks with nothing to test."""

    protocols: frozenset[str] = frozenset()
    hooks: frozenset[Hook] = frozenset()

    def include(self, case: Case) -> bool:
        """Returns whether a case needs one of the missing protocols or hooks."""
        needed = {case.clause.owner, case.of.__name__ if case.of else ""}
        return bool(needed & self.protocols or case.needs & self.hooks)


def is_embedded(harness: AnyHarness) -> bool:
    """Returns whether a harness says that there is no server, and injects no server faults."""
    return not harness.has_server and OF_A_SERVER.isdisjoint(harness.offers)


async def absences_of(store: Durable[object], said: Description, harness: AnyHarness) -> Absences:
    """Finds what a store lacks. It looks as the engines do, so a forwarded method counts."""
    missing = await _missing_protocols(store)
    has_subject: dict[Hook, bool] = {
        "streams": contract.Streams not in missing,
        "places": contract.Places not in missing,
        "effects": said.transacts or contract.Host not in missing,
        "joined": said.joins or contract.Host not in missing,
        "halves": said.co_commits,
        **dict.fromkeys(OF_A_SERVER, not is_embedded(harness)),
    }
    return Absences(
        frozenset(protocol.__name__ for protocol in missing),
        frozenset(hook for hook, is_needed in has_subject.items() if not is_needed),
    )


async def _missing_protocols(store: Durable[object]) -> set[type]:
    parts: list[object] = [store, store.checkpointer, store.scheduler]
    if offers(host := parts[0], contract.Host):
        parts.append(await host.guest())
    optional = contract.LEVELS[2] + contract.LEVELS[3]
    missing = {one for one in optional if not any(offers(part, one) for part in parts)}
    # Only an open transaction could show whether the store has these two.
    if not {contract.Joiner, contract.Host} <= missing:
        missing -= {contract.JoinedReader, contract.JoinedAge}
    if contract.Footed not in missing:  # the member that `Guarded` needs is on its `footings`
        missing.discard(contract.Guarded)
    if not can_file(store):
        missing.add(contract.Filer)
    if not has_finisher(store):
        missing.add(contract.Finisher)
    return missing
