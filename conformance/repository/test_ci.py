"""The scripts of `.ci` and the workflows of GitHub leave no test out."""

import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
TEST_FOLDERS = "packages", "conformance", "examples", "docs"

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the scripts run on Linux")


@pytest.fixture(scope="module")
def nightly():
    """Each command of `.ci/nightly`, as its part and its words."""
    lines = subprocess.check_output([ROOT / ".ci/nightly", "--list"], text=True).splitlines()
    commands = [line.split(": ", 1) for line in lines]
    return [(part, shlex.split(command)) for part, command in commands]


def files_of(command, markers):
    """Returns the files in which a command of pytest runs the tests with exactly these markers."""
    expression = command[command.index("-m") + 1] if "-m" in command else "not slow and not nightly"
    names = {name: name in markers for name in ("slow", "nightly", "hypothesis")}
    if expression and not eval(expression, names):
        return set()
    paths = [word for word in command if word.startswith(TEST_FOLDERS)]
    ignored = [word.removeprefix("--ignore=") for word in command if word.startswith("--ignore=")]
    return files_in(paths or TEST_FOLDERS) - files_in(ignored)


def files_in(paths):
    found = set()
    for path in map(ROOT.joinpath, paths):
        assert path.exists()
        found.update([path] if path.is_file() else path.rglob("test_*.py"))
    return found


@pytest.mark.parametrize("markers", [(), ("slow",), ("nightly",), ("slow", "nightly")], ids=str)
def test_some_nightly_part_runs_each_test(nightly, markers):
    commands = [words for part, words in nightly if "pytest" in words and part != "heartbeats"]
    covered = set().union(*(files_of(command, markers) for command in commands))
    assert covered == files_in(TEST_FOLDERS)


def test_github_runs_each_nightly_part(nightly):
    workflow = (ROOT / ".github/workflows/nightly.yml").read_text()
    in_matrix = " ".join(re.findall(r"parts: ([a-z ]+) }", workflow)).split()
    jobs = re.findall(r"^  (citus):", workflow, re.MULTILINE)
    assert {*in_matrix, *jobs} == {part for part, _ in nightly}


def git(*arguments):
    settings = ["-c", "user.name=Test", "-c", "user.email=test@example.com"]
    command = ["git", *settings, "-c", "commit.gpgsign=false", *arguments]
    return subprocess.check_output(command, text=True).strip()


def write(name, text):
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    Path(name).write_text(text)


@pytest.fixture
def released(tmp_path, monkeypatch):
    """Enters a repository that has just been released, in which `uv` only prints its arguments."""
    if shutil.which("git") is None:
        pytest.skip("git is not installed")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", str(tmp_path / "bin"), prepend=os.pathsep)
    write("bin/uv", '#!/bin/sh\necho "$@"')
    Path("bin/uv").chmod(0o755)
    Path(".ci").mkdir()
    shutil.copy(ROOT / ".ci/slow", ".ci")
    for name in "flow/a.py", "redis/a.py":
        write(f"packages/durable-{name}", "")
    write("conformance/test_redis.py", "")
    git("init")
    git("add", "--all")
    git("commit", "--message", "a release")
    commit = git("rev-parse", "--short", "HEAD")
    write("conformance/compatibility/releases.toml", f"[1a2b3c4]\n[{commit}]\nformat = 2\n")


def slow_paths():
    words = subprocess.check_output([".ci/slow"], text=True).split()
    return [word for word in words if word.startswith(TEST_FOLDERS)]


@pytest.mark.parametrize(
    ("changed", "expected"),
    [
        ("README.md", []),
        ("packages/durable-flow/a.py", ["packages/durable-flow"]),
        ("packages/durable-flow/test_untracked.py", ["packages/durable-flow"]),
        ("packages/durable-redis/a.py", ["packages/durable-redis", "conformance/test_redis.py"]),
    ],
)
def test_the_slow_tests_are_those_of_the_changed_packages(released, changed, expected):
    write(changed, "changed")
    assert slow_paths() == expected


def test_without_the_released_commit_every_package_counts_as_changed(released, capfd):
    write("conformance/compatibility/releases.toml", "[1a2b3c4]\n")
    assert {"packages/durable-flow", "packages/durable-redis"} <= set(slow_paths())
    assert capfd.readouterr().err.splitlines() == [
        "This copy lacks the commit 1a2b3c4, so every package counts as changed."
    ]
