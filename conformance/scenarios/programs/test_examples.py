"""Programs that the search has found wrong, shrunk. Unlike seeds they outlast a new generator."""

import pytest

from conformance.scenarios.programs.comparison import check
from conformance.scenarios.programs.program import Event, Node, Program

pytestmark = pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")


@pytest.mark.slow
def test_a_step_that_a_def_gains_beside_a_loser_keeps_a_later_race():
    """RUN-ORDER-CHANGED: the step needs a second attempt, in another pass."""
    first = Node("race", "n2", 4, (Node("tag", "n0", 3.1, change="added"), Node("now", "n1")))
    winner = Node("gather", "n18", 2.9, (Node("nap_race", "n16", 2.2),), "added")
    second = Node("race", "n19", 4, (Node("receive", "n14"), winner))
    parts = (first, Node("saga", "n20", 1.9, (second,), "added"), Node("receive", "n21"))
    events = (Event("deploy"), Event("send", "for n14", after=0.001))
    check(Program(Node("sequence", "n22", 2, parts), events, is_racy=True, seed=247))


@pytest.mark.slow
def test_a_cancellation_beside_an_added_step_does_not_change_the_path():
    """RUN-ADDED-REFUSED: the workflow is cancelled before its first pass with the new code."""
    recorded = Node(
        "sequence", "n1", 1, (Node("step", "n2", 4, change="added"), Node("sleep", "n3"))
    )
    root = Node("try_finally", "n0", 1, (recorded,))
    events = (Event("deploy"), Event("cancel", after=0))
    check(Program(root, events, is_racy=True))
