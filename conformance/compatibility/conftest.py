"""The files of the releases, for the checks that run their code."""

from collections.abc import Callable

import pytest

from conformance.compatibility.releases import Checkout, NoHistory, Release


@pytest.fixture(scope="session")
def checkout(tmp_path_factory: pytest.TempPathFactory) -> Callable[[Release], Checkout]:
    """Unpacks a release, once.

    It needs the history of the repository, so only slow tests use it.
    """
    unpacked: dict[str, Checkout] = {}

    def of(release: Release) -> Checkout:
        if release.commit not in unpacked:
            try:
                unpacked[release.commit] = release.unpack(tmp_path_factory.mktemp(release.commit))
            except NoHistory as missing:
                raise pytest.fail.Exception(str(missing), pytrace=False) from None
        return unpacked[release.commit]

    return of
