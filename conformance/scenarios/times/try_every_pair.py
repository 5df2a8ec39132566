"""Tries each promise about time beside each other feature.

pytest runs this file only if it is named.
"""

import pytest

from conformance.scenarios.times.pairs import PAIRS
from conformance.scenarios.times.test_times import check_pair


@pytest.mark.parametrize(("promise", "surrounding"), sorted(PAIRS))
def test_the_promise_holds(promise, surrounding, monkeypatch):
    check_pair(promise, surrounding, monkeypatch)
