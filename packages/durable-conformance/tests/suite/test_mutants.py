"""The suite sees what is wrong: a case of its clause fails each mutant."""

import pytest

from durable_conformance._runner.discovery import cases
from durable_conformance._runner.engine import Session
from durable_conformance.harness import AnyHarness
from mutants.crossings import GuardedHarness, StampingHarness
from mutants.footed import FootedHarness
from mutants.harness import (
    FileHarness,
    LabHarness,
    LocalClockHarness,
    NeverHarness,
    SplitHarness,
    TearingHarness,
)
from mutants.hooks import HookedHarness
from mutants.keeping import KeepingHarness
from mutants.processes import StreamingFileHarness
from mutants.registry import Mutant
from mutants.tables import MUTANTS

# They check the kit's own tests and not a store, and run a part of the suite for each mutant.
pytestmark = [pytest.mark.slow, pytest.mark.timeout(3600)]


@pytest.mark.parametrize("mutant", MUTANTS, ids=str)
def test_a_case_of_its_clause_sees_the_mutant(mutant: Mutant) -> None:
    """It sees a promise broken, and not merely an error."""
    seen = list[str]()
    with mutant.applied() as harness, Session(harness()) as session:
        for case in mutant.cases():
            result = session.run(case)
            if result.verdict == "broken":
                return
            seen.append(f"{result.verdict}: {case.name}: {result.seen}")
    pytest.fail("\n".join([f"it lives: {mutant}", *seen]), pytrace=False)


@pytest.mark.parametrize(
    ("harness", "words"),
    [
        (LabHarness, ""),
        (SplitHarness, ""),
        (KeepingHarness, "AFF"),
        (FootedHarness, "FOOTING STR FIL"),
        (GuardedHarness, "GUARD"),
        (StampingHarness, "GUARD"),
        (HookedHarness, "ESTIMATE JOINED GST WATCHING PIPELINE"),
        (NeverHarness, "TRANSACT DESCRIBE"),
        (TearingHarness, "TRANSACT DESCRIBE"),
        (FileHarness, "processes KILLED TOGETHER"),
        (StreamingFileHarness, "RISING"),
        (LocalClockHarness, "BACK"),
    ],
)
def test_the_store_that_mutants_are_made_of_keeps_every_clause(
    harness: type[AnyHarness], words: str
) -> None:
    """Unmutated, nothing is seen broken."""
    with Session(harness()) as session:
        for case in cases():
            if not words or any(
                word in case.clause.id or word in case.needs for word in words.split()
            ):
                result = session.run(case)
                assert result.verdict in ("held", "not applicable", "not covered"), str(result)


def test_every_case_is_failed_by_a_mutant() -> None:
    """A case that no mutant can fail asks for nothing."""
    left = {case.name for case in cases()}
    for mutant in MUTANTS:
        with mutant.applied() as harness, Session(harness()) as session:
            left -= {
                case.name
                for case in mutant.cases()
                if case.name in left and session.run(case).verdict == "broken"
            }
    assert left == set()
