"""The explorer finds each wrong engine for failed families, without being told the commands."""

import pytest
import revival_mutants

from conformance.scenarios.stories.mutants import OPERATOR_CLAUSES, find_mutant

pytestmark = pytest.mark.slow

# By mutant: a family in which it shows, and the complaint.
FAULTS = {
    "a second cancel has no time": ("child_in_a_cleanup", "begins again"),
    "giving up is a revival": ("child_in_a_cleanup", "given up runs again"),
    "each pass revives a cancelled child": ("children_that_clean_up", "does not come to rest"),
    "a parent waits for no failed child": ("parent_and_child", "ships after the refund"),
    "a parent waits for no grandchild": ("grandchildren_in_a_task_group", "ships after the refund"),
    "a late result is dropped": ("parent_and_child", "refunds a shipped order"),
}
# The refusal of a retry or of a cancellation keeps these from a wrong result. Core's tests notice.
HARMLESS = {"a crash is a revival", "another branch gets the end of its cancelled child"}
MUTANTS = [
    one
    for one in revival_mutants.MUTANTS
    if one.clause in OPERATOR_CLAUSES and one.text not in HARMLESS
]


@pytest.mark.parametrize("mutant", MUTANTS, ids=str)
def test_the_explorer_finds_a_mutant(mutant):
    family, complaint = FAULTS[mutant.text]
    assert complaint in find_mutant(mutant, "operators", family, "--first")
