"""A distribution gets its next version with its first change, and keeps its number until then."""

import tomllib

import pytest
from packaging.version import Version

from conformance.compatibility.releases import LAST, RELEASES, ROOT


def version_in(package):
    return tomllib.loads((package / "pyproject.toml").read_text())["project"]["version"]


def contents_of(package):
    """Returns the sources, and the metadata without the version."""
    project = tomllib.loads((package / "pyproject.toml").read_text())
    del project["project"]["version"]
    sources = {
        file.relative_to(package): file.read_bytes()
        for file in package.glob("src/**/*")
        if file.is_file() and "__pycache__" not in file.parts and not file.name.startswith(".")
    }
    return sources, project


@pytest.mark.slow
@pytest.mark.parametrize("release", RELEASES.values(), ids=RELEASES)
def test_the_entry_of_a_release_has_the_version_of_each_distribution(release, tmp_path):
    release.extract(tmp_path, ":(glob)packages/*/pyproject.toml")
    versions = {package.name: version_in(package) for package in tmp_path.glob("packages/*")}
    assert {"durable-core", *release.versions} <= versions.keys()
    assert {name: release.version_of(name) for name in versions} == versions


@pytest.mark.slow
def test_a_distribution_that_has_changed_has_a_higher_version(checkout):
    released = checkout(LAST)
    for name in released.distributions:
        before, now = released.tree / "packages" / name, ROOT / "packages" / name
        if version_in(now) == version_in(before):
            is_unchanged = contents_of(now) == contents_of(before)
            assert is_unchanged, f"{name} differs from {LAST.commit}: raise its version"
        else:
            assert Version(version_in(now)) > Version(version_in(before)), name


def test_each_changelog_has_a_section_for_the_current_version():
    for changelog in ROOT.glob("packages/*/CHANGELOG.md"):
        lines = changelog.read_text("utf-8").splitlines()
        versions = [line.split()[1] for line in lines if line.startswith("## ")]
        assert version_in(changelog.parent) in versions, changelog
