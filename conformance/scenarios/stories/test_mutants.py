"""The search finds each wrong engine for revivals, without being told which call to disturb."""

import pytest
import revival_mutants

from conformance.scenarios.stories.mutants import OPERATOR_CLAUSES, find_mutant

pytestmark = pytest.mark.slow

# Only to save time: the arguments of a search that finds each mutant.
SEARCHES = {
    "a child only reports": "revive_parent",
    "a parent never looks again": "revive_parent_as_soon_as_it_fails",
    "a parent waits for a deleted child": "delete_revived_child",
    "delete only reports": "delete_revived_child",
    "a revival is kept for a later failure": "payment_fails_after_the_stores_own_revive",
    "a revival serves any failure, also after a crash": "each_revival_pays_once --crash",
    "a revival dates from the parent's turn": "payment_fails_after_both_were_revived",
    "the next revival misses a child that was revived by hand": "both_fail_after_a_revival",
    "a late waiter gets the old failure": "result_of_revived_workflow",
    "a crash renews the attempts": "revive_failure_that_has_waited --crash",
    "a crash uses a revival up": "revive_failure_that_has_waited --crash",
    "cancel replays the failure": "cancel_failure_that_has_waited",
}

MUTANTS = [one for one in revival_mutants.MUTANTS if one.clause not in OPERATOR_CLAUSES]


@pytest.mark.parametrize("mutant", MUTANTS, ids=str)
def test_the_stories_find_a_mutant(mutant):
    find_mutant(mutant, "stories", "--setup=plain", *SEARCHES.get(mutant.text, "").split())
