"""Each clause of this package is held by a test that fails when the code breaks it."""

import os
from collections.abc import Mapping, Sequence
from pathlib import Path

import pytest

from flow_mutants import MUTANTS
from noticing import by_clause, check_noticed
from replacing import Mutant

pytestmark = pytest.mark.skipif(
    not hasattr(os, "fork"),
    reason="this system has no os.fork, and each mutant needs a process of its own",
)


@pytest.fixture(scope="module")
def tests(request: pytest.FixtureRequest) -> Mapping[str, Sequence[pytest.Item]]:
    """The quick tests of each clause."""
    return by_clause(request, *sorted(request.path.parent.glob("*/test_*.py")))


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
@pytest.mark.parametrize("mutant", MUTANTS, ids=str)
def test_a_test_of_its_clause_notices(
    mutant: Mutant,
    tests: Mapping[str, Sequence[pytest.Item]],
    tmp_path_factory: pytest.TempPathFactory,
) -> None:
    """One fails with the mutant, and passes without it."""
    check_noticed(mutant, tests[mutant.clause], tmp_path_factory, Path(__file__).parent)
