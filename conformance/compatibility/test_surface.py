"""No name, argument, flag, route or extra of a release is gone, except those that `releases.toml`
accepts.
"""

import os
import re
import subprocess
import sys

import pytest

from conformance.compatibility.cases import case_in_every_turn
from conformance.compatibility.releases import RELEASES, ROOT
from conformance.compatibility.surface import Argument, Surface, breaks

DESCRIBE = "conformance.compatibility.describe"


@pytest.mark.parametrize(
    "release", [case_in_every_turn(release, "surface") for release in RELEASES.values()]
)
def test_the_surface_of_a_release_is_still_there(release, checkout, python, tmp_path):
    released = checkout(release)
    saved = tmp_path / "surface.json"
    saved.write_text(python.output_of(released.source_environment(), DESCRIBE, released.tree))
    current = python.output_of(os.environ, DESCRIBE, ROOT, saved)
    found = dict(breaks(Surface.loads(saved.read_text()), Surface.loads(current)))

    patterns = [pattern for difference in release.accepted for pattern in difference["names"]]
    refused = sorted(
        name for name in found if not any(re.fullmatch(pattern, name) for pattern in patterns)
    )
    problems = [f"{name}: {found[name]}" for name in refused]
    unused = [
        pattern for pattern in patterns if not any(re.fullmatch(pattern, name) for name in found)
    ]
    problems += [
        f"{pattern}: accepted in releases.toml, but it matches no difference" for pattern in unused
    ]
    if problems:
        pytest.fail("\n".join([f"against {release.commit}:", *problems]), pytrace=False)


@pytest.mark.slow
@pytest.mark.every_turn
@pytest.mark.parametrize(
    "command",
    [
        "durable_sqlite schema",
        "durable_postgres schema",
        "durable_postgres schema name",
        "durable_postgres schema name 4",
    ],
)
def test_the_schema_commands_take_their_arguments(command):
    """They parse `sys.argv` by hand, so they have no flags to compare."""
    printed = subprocess.check_output([sys.executable, "-m", *command.split()], text=True)
    assert "CREATE TABLE" in printed


KEY = Argument("key", "positional_or_keyword", None)
WAIT = Argument("wait", "keyword_only", "0")


@pytest.mark.parametrize(
    ("new", "broken"),
    [
        (
            Surface(
                offers={"f": [KEY, WAIT, Argument("more", "keyword_only", "1")], "g": None},
                demands={"g.h": "g"},
            ),
            set(),
        ),
        (Surface(), {"f"}),
        (Surface(offers={"f": None}), {"f"}),
        (Surface(offers={"f": [KEY._replace(name="name"), WAIT]}), {"f(key)", "f(name)"}),
        (Surface(offers={"f": [KEY, Argument("**", "keyword_only", "...")]}), {"f(wait)"}),
        (Surface(offers={"f": [KEY, WAIT._replace(default="1")]}), {"f(wait)"}),
        (Surface(offers={"f": [KEY, WAIT]}, demands={"f.method": "f"}), {"f.method"}),
    ],
    ids=[
        "additions",
        "removed",
        "not callable",
        "renamed argument",
        "hidden in **options",
        "other default",
        "protocol grew",
    ],
)
def test_what_counts_as_a_break(new, broken):
    assert {name for name, _ in breaks(Surface(offers={"f": [KEY, WAIT]}), new)} == broken
