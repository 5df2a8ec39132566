"""Each story ends rightly, and no pass writes to another workflow without a guard or an excuse."""

import asyncio

import failover_stories
import pytest
from watched_writes import EXCUSED, unguarded, watched_writes

from conformance.scenarios.stories.disturbances import Stall
from conformance.scenarios.stories.library import STORIES
from conformance.scenarios.stories.search import try_once
from conformance.scenarios.stories.story import Setup

WITH_EXCUSED_WRITES = [
    "ask_beside_again",
    "cancel_parent",
    "each_revival_pays_once",
    "result_of_beside_finish",
    "revived_job_fails_again",
]


def writes_in(story):
    with watched_writes() as writes:
        for setup in story.setups:
            if setup is not Setup.SPLIT:  # which promises nothing of crossings
                trial = try_once(story, setup, Stall())
                assert not trial.is_wrong, trial
    return writes


@pytest.mark.parametrize("story", STORIES.values(), ids=str)
def test_each_write_to_another_workflow_is_a_crossing_or_has_an_excuse(story):
    """RUN-CROSSING"""
    found = unguarded(writes_in(story))
    assert not found, "\n".join(found)


@pytest.mark.slow
def test_each_excuse_is_needed():
    with watched_writes() as writes:
        for make_story in failover_stories.STORIES:
            asyncio.run(failover_stories.play(make_story()))
    for name in WITH_EXCUSED_WRITES:
        writes += writes_in(STORIES[name])
    assert {excuse for write in writes for excuse in write.excuses} == EXCUSED.keys()
