"""Turns a check of one release into a parameter of a test."""

import pytest

from conformance.compatibility.releases import LAST, OLDER, Release


def case(release: Release, name: str, *values: object, slow: bool = True) -> object:
    """Returns the parameter `(release, *values)`, for a check of stored data or public names."""
    marks = [pytest.mark.slow] if slow else []
    return pytest.param(release, *values, id=f"{release.commit}-{name}", marks=marks)


def case_in_turn(release: Release, name: str, *values: object) -> object:
    """Returns the same for a check of programs, backends or rolling deploys.

    With `--turn`, it runs for the last release and for one of the older ones.
    """
    marks = [pytest.mark.slow]
    if release is not LAST:
        marks.append(pytest.mark.in_turns(OLDER.index(release), of=len(OLDER)))
    return pytest.param(release, *values, id=f"{release.commit}-{name}", marks=marks)
