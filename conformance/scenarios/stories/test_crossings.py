"""Each story ends rightly, and no pass writes to another workflow without a guard or an excuse."""

import asyncio

import failover_stories
import pytest
from watched_writes import EXCUSED, unguarded, watched_writes

from conformance.scenarios.stories.disturbances import Stall
from conformance.scenarios.stories.library import STORIES
from conformance.scenarios.stories.search import try_once
from conformance.scenarios.stories.story import Setup


def writes_in(story):
    with watched_writes() as writes:
        for setup in story.setups:
            if setup is not Setup.SPLIT:  # which promises nothing of crossings
                trial = try_once(story, setup, Stall())
                assert not trial.is_wrong, trial
    return writes


def excuses_of(writes):
    return {excuse for write in writes for excuse in write.excuses}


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
    unneeded = EXCUSED.keys() - excuses_of(writes)
    for story in STORIES.values():
        if not unneeded:
            break
        unneeded -= excuses_of(writes_in(story))
    assert not unneeded
