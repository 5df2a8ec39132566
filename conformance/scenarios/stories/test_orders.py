"""Every story ends rightly, in whatever order the store gets its calls."""

import gc
from collections.abc import Iterable

import pytest

from conformance.scenarios.stories.disturbances import Stall
from conformance.scenarios.stories.library import STORIES
from conformance.scenarios.stories.search import Trial, try_everywhere, try_once

# The stories take their setups in turn. This folder's command tries each story in all of them.
CASES = [
    (story, story.setups[number % len(story.setups)])
    for number, story in enumerate(STORIES.values())
]


def check(trials: Iterable[Trial]) -> None:
    wrong = [str(trial) for trial in trials if trial.is_wrong]
    gc.collect()  # a warning about what a run leaves behind belongs to this test
    assert not wrong, "\n".join(wrong)


@pytest.mark.parametrize("story", STORIES.values(), ids=str)
def test_a_story_ends_rightly_when_nothing_disturbs_it(story):
    check(try_once(story, setup, Stall()) for setup in story.setups)


@pytest.mark.slow
@pytest.mark.parametrize(("story", "setup"), CASES, ids=str)
def test_a_story_ends_rightly_whichever_call_stalls(story, setup):
    check(try_everywhere(story, setup, Stall))
