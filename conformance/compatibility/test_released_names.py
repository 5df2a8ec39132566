"""The names that need no reference page are names of a release."""

import pytest

from conformance.compatibility.releases import RELEASES
from conformance.repository.public_names import Source, released_places


@pytest.mark.slow
def test_a_release_had_each_name_that_is_excused(checkout):
    unknown = released_places()
    for release in reversed(RELEASES.values()):
        if unknown:
            unknown = unknown.difference(*Source(checkout(release).tree).places.values())
    assert not unknown, "no release had these: remove them from released_names.txt"
