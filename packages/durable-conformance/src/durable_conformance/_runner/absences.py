"""What a store does not have, so that a test of it which has not run is no risk."""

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
    """The optional protocols that no engine would use, and the hooks that have nothing to test."""

    protocols: frozenset[str] = frozenset()
    hooks: frozenset[Hook] = frozenset()

    def include(self, case: Case) -> bool:
        """Returns whether a case needs one of them."""
        needed = {case.clause.owner, case.of.__name__ if case.of else ""}
        return bool(needed & self.protocols or case.needs & self.hooks)


def is_embedded(harness: AnyHarness) -> bool:
    """Returns whether a harness says that there is no server, and offers no fault of one."""
    return not harness.has_server and OF_A_SERVER.isdisjoint(harness.offers)


async def absences_of(store: Durable[object], said: Description, harness: AnyHarness) -> Absences:
    """Asks a store as the engines do, and so also finds what a wrapper forwards."""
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
    if not {contract.Joiner, contract.Host} <= missing:  # only a transaction could tell
        missing -= {contract.JoinedReader, contract.JoinedAge}
    if contract.Footed not in missing:  # its `footings` have the member
        missing.discard(contract.Guarded)
    if not can_file(store):
        missing.add(contract.Filer)
    if not has_finisher(store):
        missing.add(contract.Finisher)
    return missing
