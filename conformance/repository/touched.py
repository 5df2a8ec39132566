"""Runs all tests of the folders that a change touches, also the slow ones."""

import argparse
import re
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]

_ALL = tuple(map(Path, ["packages", "conformance", "examples", "docs"]))
_REPOSITORY = Path("conformance/repository")
_GUIDES = Path("examples/tests")
_CORE = Path("packages/durable-core/tests")
_FLOW = Path("packages/durable-flow/tests")

# A package's tests outside its folder: the contract on its store, or the runtime on core's rules
_ELSEWHERE = {
    "durable-conformance": [Path("conformance/test_memory.py")],
    "durable-core": [_FLOW / "runtime", _FLOW / "both_engines"],
    "durable-postgres": [Path("conformance/test_postgres.py")],
    "durable-redis": [Path("conformance/test_redis.py")],
    "durable-split": [Path("conformance/test_memory.py")],
    "durable-sqlite": [Path("conformance/test_sqlite.py")],
}

# Parts of flow that nearly every test names, and the folders that are about them
_OF_PARTS = {
    "durable_flow.runtime": [_FLOW / "runtime", _FLOW / "both_engines", _CORE],
    "durable_flow.testing": [_FLOW / "testing", _FLOW / "simulation", _FLOW / "django", _GUIDES],
}


def select(changed: Iterable[Path]) -> list[Path]:
    """Returns the files and folders for pytest. All paths are relative to the root."""
    found = {path for file in changed for path in _tests_of(file) if (ROOT / path).exists()}
    return sorted(path for path in found if found.isdisjoint(path.parents))


def _tests_of(file: Path) -> Iterable[Path]:
    match file.parts:
        case ["conftest.py" | "pyproject.toml" | "uv.lock"]:
            return _ALL
        case _ if file.match("test_*.py"):
            return _find(file.parent, "test_*.py")
        case ["docs", "guide", *_]:  # its blocks run only in these tests
            return _GUIDES, _REPOSITORY
        case ["docs", *_] if file.suffix == ".md":
            return file, _GUIDES, _REPOSITORY
        case ["docs", *_]:
            return file.parent, _GUIDES, _REPOSITORY
        case ["README.md"] | ["examples", *_]:
            return _GUIDES, _REPOSITORY
        case ["packages" | "conformance", *_] if file.suffix == ".md":
            return file, _REPOSITORY
        case ["packages", package, "src", root_module, part, *_]:
            return _tests_of_source(package, root_module, Path(part).stem)
        case ["packages" | "conformance", *_]:
            return [next(folder for folder in file.parents if _find(folder, "**/test_*.py"))]
        case _:
            return [_REPOSITORY]


def _tests_of_source(package: str, root_module: str, part: str) -> list[Path]:
    """A public part may have a test folder of its name. Any other part serves the whole package."""
    if folders := _OF_PARTS.get(f"{root_module}.{part}"):
        return folders
    tests = Path("packages", package, "tests")
    elsewhere = _ELSEWHERE.get(package, [])
    if not _find(tests / part, "**/test_*.py"):
        return [tests, *elsewhere]
    return [tests / part, *elsewhere, *_tests_that_name(f"{root_module}.{part}")]


def _tests_that_name(module: str) -> list[Path]:
    name = re.compile(rf"{re.escape(module)}\b")
    files = [file for folder in _ALL for file in _find(folder, "**/test_*.py")]
    return [file for file in files if name.search((ROOT / file).read_text("utf-8"))]


def _find(folder: Path, pattern: str) -> list[Path]:
    return [file.relative_to(ROOT) for file in (ROOT / folder).glob(pattern)]


def changed_since(commit: str) -> list[Path]:
    """Returns the files that differ from where this work left `commit`, committed or not."""
    remedy = "In a shallow clone, run `git fetch --unshallow`. Or name another commit with --since."
    base = _git("merge-base", commit, "HEAD", remedy=remedy).strip()
    tracked = _git("diff", "--name-only", "--no-renames", "-z", base, "--")
    new = _git("ls-files", "--others", "--exclude-standard", "-z")
    return [Path(name) for name in (tracked + new).split("\0") if name]


def default_base() -> str:
    """Returns the main branch: as it is published, if the clone knows that."""
    branches = _git("branch", "--all", "--format=%(refname:short)").split()
    return next((name for name in ("origin/main", "main") if name in branches), "HEAD")


def _git(*arguments: str, remedy: str = "") -> str:
    ran = subprocess.run(["git", *arguments], cwd=ROOT, capture_output=True, encoding="utf-8")
    if ran.returncode:
        sys.exit(f"git {' '.join(arguments)} failed. {ran.stderr}{remedy}".strip())
    return ran.stdout


def main(argv: list[str]) -> int:
    """Returns pytest's exit code."""
    parser = argparse.ArgumentParser(
        prog=".ci/touched",
        description=__doc__,
        epilog="Other arguments, such as -x, go to pytest.",
        allow_abbrev=False,
    )
    parser.add_argument("--since", metavar="COMMIT", help="default: origin/main, or else main")
    parser.add_argument("--list", action="store_true", help="only print the paths of the tests")
    parser.add_argument("--allow-empty", action="store_true", help="pass if no test is touched")
    options, for_pytest = parser.parse_known_args(argv)

    base = options.since or default_base()
    paths = [path.as_posix() for path in select(changed_since(base))]
    if not paths and options.allow_empty:
        print(f"No test is touched since {base}.")
        return 0
    if not paths:
        sys.exit(f"No test is touched since {base}. For the last commit, add --since=HEAD~1.")
    print(*paths, sep="\n", flush=True)
    if options.list:
        return 0
    command = [sys.executable, "-m", "pytest", "-m", "not nightly", "-n", "4"]
    status = subprocess.call([*command, *paths, *for_pytest], cwd=ROOT)
    has_only_nightly_tests = status == pytest.ExitCode.NO_TESTS_COLLECTED
    return 0 if has_only_nightly_tests and options.allow_empty else status


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
