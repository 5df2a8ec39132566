"""Random programs on each store and on uvloop, with two workers that are stopped and replaced.

A program that is not racy has to do what it does in memory. A racy one only has to keep the rules,
whichever way its races end. Real time decides that, so the racy ones are a search, and run nightly.
"""

import pytest

from conformance.scenarios.place import Place
from conformance.scenarios.programs.comparison import check_in_real_time
from conformance.scenarios.programs.generator import generate

# A race leaves branches behind, which may be collected while they wait.
pytestmark = pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")


def marked(seeds):
    """The programs of odd seeds are racy."""
    return [
        pytest.param(seed, marks=pytest.mark.nightly if seed % 2 else pytest.mark.slow)
        for seed in seeds
    ]


@pytest.mark.parametrize("seed", [0, *marked(range(1, 12))])
def test_a_program_does_the_same_on_each_store(place, seed):
    check_in_real_time(generate(seed, is_brief=True), place)


@pytest.mark.parametrize("seed", marked(range(0, 8, 2)))
def test_a_program_with_asks_does_the_same_on_each_store(place, seed):
    check_in_real_time(generate(seed, is_brief=True, has_asks=True), place)


@pytest.mark.parametrize("seed", marked(range(100, 114)))
def test_a_program_does_the_same_on_uvloop(started, tmp_path, seed):
    uvloop = pytest.importorskip("uvloop", reason="uvloop does not run on this system")
    place = Place.fresh(*started.given("memory"), tmp_path)
    check_in_real_time(generate(seed, is_brief=True), place, uvloop.new_event_loop)
