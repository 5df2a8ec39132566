"""No command that an operator is offered makes a family go wrong."""

import gc

import pytest

from conformance.scenarios.operators.library import FAMILIES
from conformance.scenarios.operators.search import Search, shortest_unexcused


@pytest.mark.slow
@pytest.mark.parametrize("family", FAMILIES.values(), ids=str)
def test_no_command_makes_a_family_go_wrong(family):
    """With one command after the start. This folder's command plays several in a row."""
    search = Search(family, depth=1)
    wrong = [str(fault) for fault in shortest_unexcused(search.faults())]
    gc.collect()  # a warning about what a move leaves behind belongs to this test
    assert not wrong, "\n".join(wrong)
    assert search.moves > 1
