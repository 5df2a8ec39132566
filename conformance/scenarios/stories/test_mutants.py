"""The search finds each wrong engine for revivals, without being told which call to disturb."""

import subprocess
import sys
from pathlib import Path

import pytest
import revival_mutants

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

# A mutant lasts as long as its process.
PROGRAM = """
import sys
sys.path.append({support!r})
from conformance.scenarios.stories.__main__ import main
from revival_mutants import MUTANTS
MUTANTS[{index}].apply()
sys.exit(main())
"""


@pytest.mark.in_turns
@pytest.mark.parametrize("mutant", revival_mutants.MUTANTS, ids=str)
def test_the_stories_find_a_mutant(mutant):
    support = str(Path(revival_mutants.__file__).parent)
    program = PROGRAM.format(support=support, index=revival_mutants.MUTANTS.index(mutant))
    arguments = ["--setup=plain", *SEARCHES.get(mutant.text, "").split()]
    search = subprocess.run(
        [sys.executable, "-c", program, *arguments],
        cwd=Path(__file__).parents[3],
        capture_output=True,
        text=True,
    )
    assert "Traceback" not in search.stderr
    assert search.returncode == 1, search.stdout
