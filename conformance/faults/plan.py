"""What a run is to do."""

from collections.abc import Sequence
from dataclasses import dataclass

from conformance.compatibility.releases import Release
from conformance.faults.faults import LOSSES


@dataclass(frozen=True, slots=True)
class Plan:
    """What to run: store, seed, seconds, faults, and how many customers at once.

    `patience` is how many seconds without one more end make the transfers that are left count as
    stuck. `broken` names a defect that the workers shall have, see `broken.py`. `beside` is a
    release that one more worker runs. Each fault comes at least `rounds` times.
    """

    store: str
    seed: int
    seconds: float
    only: Sequence[str]
    customers: int = 24
    patience: float = 60
    broken: str = ""
    beside: Release | None = None
    rounds: int = 1

    @property
    def loses_writes(self) -> bool:
        """Whether a fault takes back what the store has acknowledged."""
        return any(name in LOSSES for name in self.only)
