"""No order of an operator's commands makes a family go wrong."""

import gc
import math

import pytest

from conformance.scenarios.operators.library import FAMILIES
from conformance.scenarios.operators.search import Search, shortest_unexcused


@pytest.mark.slow
@pytest.mark.parametrize("family", FAMILIES.values(), ids=str)
def test_no_command_makes_a_family_go_wrong(family):
    """At half of its depth. This folder's command goes further."""
    search = Search(family, math.ceil(family.depth / 2))
    wrong = [str(fault) for fault in shortest_unexcused(search.faults())]
    gc.collect()  # a warning about what a move leaves behind belongs to this test
    assert not wrong, "\n".join(wrong)
    assert search.moves > 1
