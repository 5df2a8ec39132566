"""Tries each advised recovery in real time, with workers on SQLite, Postgres or Redis.

pytest runs this file only if it is named.
"""

import pytest

from conformance.scenarios.rotation import on_stores_in_turn
from conformance.scenarios.stories.library import STORIES
from conformance.scenarios.stories.real_stage import perform_on

RECOVERIES = [story for story in STORIES.values() if story.is_recovery]


@pytest.mark.parametrize(
    ("shared_place", "story"), on_stores_in_turn(*RECOVERIES), indirect=["shared_place"], ids=str
)
async def test_each_recovery_works_on_real_workers(story, shared_place):
    await perform_on(shared_place, story)
