"""The suite sees what is wrong: a case of its clause fails each mutant."""

from datetime import timedelta

import pytest

from durable_conformance._runner import search
from durable_conformance._runner.discovery import cases
from durable_conformance._runner.engine import Session
from durable_conformance._support.case import Case
from durable_conformance.harness import AnyHarness
from mutants import catches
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

CATCHES = catches.recorded()
ADVICE = "see mutants/catches.py"


def test_every_mutant_has_a_case_that_catches_it() -> None:
    assert list(map(str, catches.uncaught_mutants(CATCHES))) == [], ADVICE


def test_every_case_has_a_mutant_that_fails_it() -> None:
    """A case that no mutant can fail asks for nothing."""
    assert [case.name for case in catches.idle_cases(CATCHES)] == [], ADVICE


@pytest.mark.slow
@pytest.mark.parametrize(
    ("case", "mutant"), CATCHES, ids=[f"{mutant}-{case.body.__name__}" for case, mutant in CATCHES]
)
def test_the_case_catches_the_mutant(
    case: Case, mutant: Mutant, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It sees a promise broken, and not merely an error."""
    monkeypatch.setattr(search, "_SHRINK", 0)  # shortening a failed program changes no verdict
    result = catches.run(case, mutant)
    assert result.verdict == "broken", str(result)


@pytest.mark.slow
@pytest.mark.timeout(1200)
@pytest.mark.parametrize(
    ("harness", "words"),
    [
        (LabHarness, ""),
        (SplitHarness, "RACE ARRIVE-ASKED DESCRIBE SPLIT-ORDER"),
        (KeepingHarness, "AFF"),
        (FootedHarness, "FOOTING STR FIL"),
        (GuardedHarness, "GUARD"),
        (StampingHarness, "GUARD"),
        (HookedHarness, "ESTIMATE JOINED GST WATCHING PIPELINE"),
        (NeverHarness, "TRANSACT DESCRIBE"),
        (TearingHarness, "TRANSACT DESCRIBE"),
        (FileHarness, "processes KILLED"),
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


@pytest.mark.slow
def test_the_store_in_a_file_passes_the_first_random_programs() -> None:
    """Every second one has clients in other processes."""
    (case,) = (one for one in cases() if one.clause.id == "ANY-TOGETHER")
    with Session(FileHarness(), duration=timedelta(0)) as session:
        result = session.run(case)
    assert result.verdict == "held", str(result)
