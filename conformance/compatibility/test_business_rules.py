"""A run of an application that kept its business rule under the last release keeps it now."""

import pytest

from conformance.compatibility.releases import LAST, RELEASES
from conformance.scenarios.applications.comparison import (
    Released,
    find_breaks,
    find_kept,
    find_timed_breaks,
)
from conformance.scenarios.applications.sweep import AGENTS, APPLICATIONS, INTERACTIVE

DISTRIBUTIONS = ("durable-core", "durable-flow", "durable-conformance", "durable-ai")
BROKEN_IN_BOTH = "order_whose_refund_keeps_failing"  # under 0.3 and 0.4, so it is no regression
# The applications, and the pairs of faults in each setting. For those without a known break,
# `test_applications.py` draws pairs, and fails at any break.
GROUPS = [
    pytest.param([one.name for one in APPLICATIONS if one.known_break], 60, id="known breaks"),
    pytest.param([one.name for one in APPLICATIONS if not one.known_break], 0, id="others"),
    pytest.param(AGENTS, 0, id="agents", marks=pytest.mark.nightly),
]

pytestmark = [
    pytest.mark.slow,
    # A killed worker leaves tasks behind, which may be collected while they wait.
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
]


@pytest.fixture
def released(checkout):
    def of(release):
        files = checkout(release)
        return Released(files.tree, files.environment(*DISTRIBUTIONS))

    return of


@pytest.mark.timeout(1200)
@pytest.mark.parametrize(("names", "pairs"), GROUPS)
def test_no_run_breaks_a_rule_that_it_kept_under_the_previous_release(released, names, pairs):
    assert_no_regression(released, find_breaks(names, pairs))


def test_no_run_whose_steps_take_time_breaks_a_rule_that_it_kept(released):
    """For those without a known break, `test_applications.py` fails at any break."""
    names = [one.name for one in (*APPLICATIONS, *INTERACTIVE) if one.break_when_timed]
    assert_no_regression(released, find_timed_breaks(names, 10))


def assert_no_regression(released, breaks):
    regressions = breaks and released(LAST).call(find_kept, breaks)
    shown = "\n".join(map(str, regressions[:10]))
    assert not regressions, f"{len(regressions)} runs were right in {LAST.version}:\n{shown}"


@pytest.mark.parametrize(
    "names",
    [
        pytest.param(
            [
                "newsletter_with_a_fallback",
                "order_inside_a_payment",
                "order_with_a_second_carrier",
                "purchase_with_a_plan_b",
            ],
            id="workflows",
        ),
        pytest.param(["pydantic_ai_agent"], id="agent", marks=pytest.mark.nightly),
    ],
)
def test_the_comparison_finds_what_0_4_broke(released, names):
    breaks = released(RELEASES["5e107d68"]).call(find_breaks, [*names, BROKEN_IN_BOTH], 0)
    regressions = released(RELEASES["ed5231d8"]).call(find_kept, breaks)
    assert {one.application for one in breaks} == {*names, BROKEN_IN_BOTH}
    assert {one.application for one in regressions} == set(names)


def test_steps_that_take_time_find_what_0_4_did_not_hear(released):
    names = ["campaign", "order_that_is_packed_meanwhile", "delivery_beside_an_invoice"]
    breaks = released(RELEASES["5e107d68"]).call(find_timed_breaks, names, 8)
    assert {one.application for one in breaks} == set(names)
