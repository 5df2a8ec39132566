"""Each clause of the engine is held by a test that fails when the engine breaks it."""

import os
from collections.abc import Mapping, Sequence
from pathlib import Path

import pytest

from engine_mutants import MUTANTS
from noticing import by_clause, check_noticed
from replacing import Mutant

INTERNALS = Path(__file__).parent
RUNTIME = INTERNALS.parent
TESTING = RUNTIME.parent / "testing"
CORE = RUNTIME.parents[2] / "durable-core/tests"

pytestmark = pytest.mark.skipif(
    not hasattr(os, "fork"),
    reason="this system has no os.fork, and each wrong engine needs a process of its own",
)


@pytest.fixture(scope="module")
def tests(request: pytest.FixtureRequest) -> Mapping[str, Sequence[pytest.Item]]:
    """The quick tests of each clause."""
    promises = [path for path in RUNTIME.rglob("test_*.py") if INTERNALS not in path.parents]
    # Values, codecs and settings are core's. No mutant here reaches its small engine.
    promises += [path for path in CORE.rglob("test_*.py") if CORE / "engine" not in path.parents]
    return by_clause(
        request,
        *sorted(promises, key=lambda path: path.name),
        TESTING / "test_crashes.py",
        TESTING / "test_check.py",
        TESTING / "test_during_steps.py",
        TESTING / "test_skip_time.py",
    )


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
@pytest.mark.parametrize("mutant", MUTANTS, ids=str)
def test_a_test_of_its_clause_notices(
    mutant: Mutant,
    tests: Mapping[str, Sequence[pytest.Item]],
    tmp_path_factory: pytest.TempPathFactory,
) -> None:
    """One fails on the wrong engine, and passes on the right one."""
    check_noticed(mutant, tests[mutant.clause], tmp_path_factory, INTERNALS)
