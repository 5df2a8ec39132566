"""Turns a check of one release into a parameter of a test."""

import pytest

from conformance.compatibility.releases import Release


def case(release: Release, name: str, *values: object, slow: bool = True) -> object:
    """Returns the parameter `(release, *values)`. A check that is pending runs only with `--runxfail`."""
    marks = [pytest.mark.slow] if slow else []
    if name in release.pending:
        marks.append(pytest.mark.xfail(run=False, reason=f"releases.toml lists {name!r} as pending for {release.commit}"))
    return pytest.param(release, *values, id=f"{release.commit}-{name}", marks=marks)
