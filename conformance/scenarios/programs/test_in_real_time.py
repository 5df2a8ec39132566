"""Random programs on each store and on uvloop, with two workers that are stopped and replaced.

A program has to do what it does in memory. The programs of odd seeds are racy, and real time
decides how their races end, so only this folder's command runs them.
"""

import pytest

from conformance.scenarios.place import Place
from conformance.scenarios.programs.comparison import check_in_real_time
from conformance.scenarios.programs.generator import generate

# A race leaves branches behind, which may be collected while they wait.
pytestmark = pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")


@pytest.mark.slow
def test_a_program_does_the_same_on_each_store(place):
    check_in_real_time(generate(0, is_brief=True), place)


@pytest.mark.slow
def test_a_program_with_asks_does_the_same_on_each_store(shared_place):
    check_in_real_time(generate(2, is_brief=True, has_asks=True), shared_place)


@pytest.mark.slow
def test_a_program_does_the_same_on_uvloop(started, tmp_path):
    uvloop = pytest.importorskip("uvloop", reason="uvloop does not run on this system")
    place = Place.fresh(*started.given("memory"), tmp_path)
    check_in_real_time(generate(100, is_brief=True), place, uvloop.new_event_loop)
