"""A run of an application that kept its business rule under a supported release keeps it now.

This is a long search, so pytest runs the file only if it is named.
"""

import pytest

from conformance.compatibility.cases import each_supported
from conformance.scenarios.applications.comparison import (
    Released,
    find_breaks,
    find_kept,
    find_timed_breaks,
)
from conformance.scenarios.applications.sweep import AGENTS, APPLICATIONS, INTERACTIVE

DISTRIBUTIONS = ("durable-core", "durable-flow", "durable-conformance", "durable-ai")
# The applications, and the pairs of faults to draw in each setting, besides every single fault.
GROUPS = [
    pytest.param([one.name for one in APPLICATIONS if one.known_break], 60, id="known breaks"),
    pytest.param([one.name for one in APPLICATIONS if not one.known_break], 5, id="others"),
    pytest.param(AGENTS, 0, id="agents"),
]

pytestmark = [
    each_supported,
    # A killed worker leaves tasks behind, which may be collected while they wait.
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
]


@pytest.fixture
def released(checkout, release):
    files = checkout(release)
    return Released(files.tree, files.environment(*DISTRIBUTIONS))


@pytest.mark.timeout(1200)
@pytest.mark.parametrize(("names", "pairs"), GROUPS)
def test_no_run_breaks_a_rule_that_it_kept_under_the_release(released, names, pairs):
    assert_no_regression(released, find_breaks(names, pairs))


def test_no_run_whose_steps_take_time_breaks_a_rule_that_it_kept(released):
    """For those without a known break, `test_applications.py` fails at any break."""
    names = [one.name for one in (*APPLICATIONS, *INTERACTIVE) if one.break_when_timed]
    assert_no_regression(released, find_timed_breaks(names, 10))


def assert_no_regression(released, breaks):
    regressions = breaks and released.call(find_kept, breaks)
    shown = "\n".join(map(str, regressions[:10]))
    assert not regressions, f"{len(regressions)} runs were right in the release:\n{shown}"
