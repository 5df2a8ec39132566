"""No command that an operator is offered makes a family go wrong."""

import gc

import pytest

from conformance.scenarios.operators.library import FAMILIES
from conformance.scenarios.operators.search import Search, shortest_unexcused

# One of each main subject. This folder's command plays all families.
PLAYED = [
    "at_most_once",
    "child_in_a_cleanup",
    "block_of_steps",
    "finish_of_a_checkout",
    "counted_cleanup",
    "job_with_on_failure",
]


@pytest.mark.slow
@pytest.mark.parametrize("name", PLAYED)
def test_no_command_makes_a_family_go_wrong(name):
    """With one command after the start. This folder's command plays several in a row."""
    search = Search(FAMILIES[name], depth=1)
    wrong = [str(fault) for fault in shortest_unexcused(search.faults())]
    gc.collect()  # a warning about what a move leaves behind belongs to this test
    assert not wrong, "\n".join(wrong)
    assert search.moves > 1
