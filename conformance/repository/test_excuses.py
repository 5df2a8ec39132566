"""What the stories and the operator explorer excuse is among the manual's known limitations.

An edit of the manual alone can break that, so these tests are in the default run.
"""

from pathlib import Path

import pytest

from conformance.scenarios.operators.limitations import EXCUSES
from conformance.scenarios.stories.library import STORIES
from conformance.scenarios.stories.limitations import LOST_REVIVAL

PAGE = Path(__file__).parents[2] / "docs/reference/known-limitations.md"


def test_each_excuse_of_a_story_quotes_a_known_limitation():
    text = PAGE.read_text(encoding="utf-8")
    quoted = {excuse.limitation for story in STORIES.values() for excuse in story.excuses}
    quoted.add(LOST_REVIVAL.limitation)
    assert {words for words in quoted if words not in text} == set()


@pytest.mark.parametrize("excuse", EXCUSES, ids=str)
def test_an_excuse_of_the_explorer_quotes_one_row(excuse):
    rows = [line for line in PAGE.read_text(encoding="utf-8").splitlines() if line.startswith("|")]
    assert sum(excuse.limitation in row for row in rows) == 1
