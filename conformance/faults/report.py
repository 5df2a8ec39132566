"""What a run has found."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field

from conformance.faults.books import Verdict
from conformance.faults.plan import Plan
from conformance.faults.writers import Writer


@dataclass(frozen=True, slots=True)
class Losses:
    """What lost writes have done within the guarantee.

    `setbacks` counts each workflow once for each loss that took records of it.
    """

    assemblies: int
    setbacks: int
    notes: int
    parted_parents: int

    def __str__(self) -> str:
        return (
            f"losses set workflows back {self.setbacks} times, took {self.notes} notes of "
            f"{self.assemblies} assemblies, and parted {self.parted_parents} parents from a child"
        )


@dataclass(slots=True)
class Report:
    """The figures of a run: one line. `said` counts the events of the workers.

    `writers` are those of the fault `fork`. `damage` is what `PRAGMA integrity_check` has found.
    `compared` counts the workflows that the audit has compared with each other.
    """

    plan: Plan
    seconds: float
    transfers: int
    revivals: int
    exports: int
    sagas: Counter[str]
    said: Counter[str]
    struck: Counter[str]
    verdict: Verdict
    unasked: list[str] = field(default_factory=list[str])
    writers: Sequence[Writer] = ()
    damage: list[str] | None = None
    losses: Losses | None = None
    compared: int = 0

    @property
    def faults(self) -> list[str]:
        """All that is wrong."""
        damage = [f"integrity_check: {line}" for line in self.damage or ()]
        return [*damage, *self.verdict.faults, *self.unasked]

    @property
    def unproved(self) -> list[str]:
        """What the run was to show and could not."""
        unproved = [f"{name} never struck" for name in self.plan.only if not self.struck[name]]
        if self.plan.beside and not self.said["OlderPass"]:
            unproved.append(f"the worker of {self.plan.beside.version} never ran a pass")
        return unproved

    def __str__(self) -> str:
        struck = ", ".join(f"{name} {self.struck[name]}" for name in self.plan.only)
        head = (
            f"{self.plan.store}, seed {self.plan.seed}, {self.seconds:.0f} s, {self.transfers} "
            f"transfers, {self.sagas.total()} sagas ({self.sagas['cancelled']} undone), "
            f"{self.exports} jobs ({self.said['JobSnoozed']} snoozes) and {self.revivals} revivals"
        )
        passes = (
            f"{self.said['PassBegan']} passes, of which {self.said['ClaimLost']} were taken over"
        )
        if self.plan.beside:
            passes += f" and {self.said['OlderPass']} ran on {self.plan.beside.version}"
        cached = (
            f"cached workflows stayed {self.said['Stayed']} and moved {self.said['Moved']} times"
        )
        end = ": RED" if self.faults else ": NOT PROVED" if self.unproved else ""
        parts = [f"{head} in {passes}", cached]
        if self.writers:
            starts = sum(len(writer.started) for writer in self.writers)
            parts.append(f"{len(self.writers)} forks and clients made {starts} starts")
        parts.append(struck or "no faults")
        if self.compared:
            parts.append(f"mismatches {len(self.verdict.mismatches)} in {self.compared} workflows")
        if self.losses is None:
            parts.append(str(self.verdict))
        else:
            parts += [str(self.losses), f"gaps {len(self.verdict.gaps)}, {self.verdict}"]
        if self.damage is not None:
            parts.append(f"integrity_check {'failed' if self.damage else 'ok'}")
        return "; ".join(parts) + end
