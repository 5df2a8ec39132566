"""What the stories and the operator explorer excuse is among the manual's known limitations.

An edit of the manual alone can break that, so these tests are not slow.
"""

from conformance.repository import known_limitations
from conformance.scenarios.operators.limitations import EXCUSES
from conformance.scenarios.stories.library import STORIES


def test_each_excuse_of_a_story_is_a_known_limitation():
    anchors = {excuse.limitation for story in STORIES.values() for excuse in story.excuses}
    assert anchors <= set(known_limitations.by_anchor())


def test_each_excuse_of_the_explorer_is_a_known_limitation():
    assert {excuse.limitation for excuse in EXCUSES} <= set(known_limitations.by_anchor())
