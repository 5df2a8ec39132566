"""No order of an operator's commands makes a family go wrong."""

import gc

import pytest

from conformance.scenarios.operators.library import FAMILIES
from conformance.scenarios.operators.search import Search, shortest_unexcused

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
