"""No order of an operator's commands makes a family go wrong."""

import gc

import pytest

from conformance.scenarios.operators.library import FAMILIES
from conformance.scenarios.operators.search import LAST_RESORTS, Search, shortest_unexcused

each_family = pytest.mark.parametrize("family", FAMILIES.values(), ids=str)


def check(search: Search) -> None:
    wrong = [str(fault) for fault in shortest_unexcused(search.faults())]
    gc.collect()  # a warning about what a move leaves behind belongs to this test
    assert not wrong, "\n".join(wrong)
    assert search.moves > 1


@pytest.mark.slow
@pytest.mark.timeout(1200)
@each_family
def test_no_command_makes_a_family_go_wrong(family):
    check(Search(family))


@pytest.mark.nightly
@pytest.mark.timeout(3600)
@each_family
def test_no_further_command_makes_a_family_go_wrong(family):
    check(Search(family, family.depth + 1))


@pytest.mark.nightly
@pytest.mark.timeout(3600)
@each_family
def test_no_delete_or_fork_makes_a_family_go_wrong(family):
    depth = 2 if family.depth > 2 else 1  # each step of each member has its fork
    check(Search(family, depth, also=LAST_RESORTS))
