"""A story ends rightly, in whatever order the store gets its calls."""

import gc
from collections.abc import Iterable

import pytest

from conformance.scenarios.stories.disturbances import Stall
from conformance.scenarios.stories.library import STORIES
from conformance.scenarios.stories.search import Trial, try_everywhere, try_once
from conformance.scenarios.stories.story import Setup

# The main handshakes. This folder's command tries every story in each of its setups.
STALLED = {
    "roll_back_and_revive": Setup.CACHED,
    "give_up_the_child_of_a_cleanup": Setup.PLAIN,
    "cancel_parent": Setup.DEF,
    "delete_child": Setup.SPLIT,
    "child_ends_beside_a_running_step": Setup.CACHED,
    "waiting_key_beside_finish": Setup.PLAIN,
    "hold_at_release": Setup.QUEUES,
    "signal_beside_suspension_and_again": Setup.SPLIT,
    "send_with_start_beside_finish": Setup.CACHED,
    "revive_parent": Setup.QUEUES,
    "change_schedule": Setup.PLAIN,
    "result_of_beside_delete": Setup.PLAIN,
}
SPLIT = [story for story in STORIES.values() if Setup.SPLIT in story.setups]


def check(trials: Iterable[Trial]) -> None:
    wrong = [str(trial) for trial in trials if trial.is_wrong]
    gc.collect()  # a warning about what a run leaves behind belongs to this test
    assert not wrong, "\n".join(wrong)


@pytest.mark.parametrize("story", SPLIT, ids=str)
def test_a_story_ends_rightly_on_a_split_store(story):
    """`test_crossings.py` runs it in the other setups."""
    check([try_once(story, Setup.SPLIT, Stall())])


@pytest.mark.slow
@pytest.mark.parametrize(("name", "setup"), STALLED.items())
def test_a_story_ends_rightly_whichever_call_stalls(name, setup):
    check(try_everywhere(STORIES[name], setup, Stall))
