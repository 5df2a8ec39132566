"""The pytest plugin for `--sample`, the short run of the README, and for `--without-sample`."""

import sys
from collections import defaultdict
from collections.abc import Generator, Sequence
from functools import cache
from pathlib import Path

import pytest

_ROOT = Path(__file__).parents[2]
_IS_WINDOWS = sys.platform == "win32"

TESTS_OF_A_FILE = 2

_LEFT_OUT = (
    # They start servers or processes, import much, or sweep many cases.
    "conformance/compatibility",
    "conformance/faults",
    "conformance/repository/test_core_size.py",
    "conformance/repository/test_public_names.py",
    "conformance/scenarios",
    "conformance/test_postgres.py",
    "conformance/test_redis.py",
    "docs/how-to/agents.md",
    "examples/tests",
    "packages/durable-ai/README.md",
    "packages/durable-conformance/tests/runner",
    "packages/durable-conformance/tests/servers",
    "packages/durable-core/tests/test_imports.py",
    "packages/durable-flow/tests/worker",
    # They need system packages, which `.ci/run` is still installing during the sample.
    "packages/durable-console/tests/web/test_browser.py",
    "packages/durable-postgres/tests/test_hosting.py",
    "packages/durable-postgres/tests/test_notifications.py",
)

# The sample is all that CI runs on Windows, so there it has these too, and takes each file whole.
_ONLY_ON_WINDOWS = ("conformance/test_sqlite.py",)

# Many of these assume Unix or a server.
_UNTRIED_ON_WINDOWS = (
    "packages/durable-conformance/tests/testing",
    "packages/durable-console/tests",
    "packages/durable-core/tests/engine/cancellation",
    "packages/durable-core/tests/engine/failures",
    "packages/durable-core/tests/values",
    "packages/durable-flow/tests",
    "packages/durable-postgres/tests",
    "packages/durable-redis/tests",
    "packages/durable-sqlite/tests",
)

_LAST_LINE = (
    "This was a sample. Leave out --sample to run every test without a marker, "
    'and add -m "" to run all, which takes hours.'
)


def pytest_addoption(parser: pytest.Parser) -> None:
    """Adds both options."""
    parser.addoption("--sample", action="store_true", help="run only a sample of the tests")
    parser.addoption("--without-sample", action="store_true", help="leave out what --sample runs")


def pytest_configure(config: pytest.Config) -> None:
    """Refuses the two options together."""
    if config.getoption("sample") and config.getoption("without_sample"):
        raise pytest.UsageError("--sample and --without-sample exclude each other")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Skips a path that each process would import in vain."""
    return True if config.getoption("sample") and _is_left_out(collection_path) else None


@pytest.hookimpl(wrapper=True, tryfirst=True)  # around the hook that prints pytest's summary
def pytest_sessionfinish(session: pytest.Session) -> Generator[None]:
    """Ends the output of a sample by saying that it was one."""
    yield
    reporter = session.config.pluginmanager.get_plugin("terminalreporter")
    if session.config.getoption("sample") and isinstance(reporter, pytest.TerminalReporter):
        reporter.write_line(_LAST_LINE)


def selected(config: pytest.Config, items: Sequence[pytest.Item]) -> set[pytest.Item]:
    """Returns the cases that the two options leave."""
    if config.getoption("sample"):
        return _sample_of(items)
    if config.getoption("without_sample"):
        return set(items) - _sample_of(items)
    return set(items)


def _sample_of(items: Sequence[pytest.Item]) -> set[pytest.Item]:
    """Takes the first case of the first tests in each test file of a package, and others whole."""
    sample = set[pytest.Item]()
    functions_by_file: defaultdict[Path, set[str]] = defaultdict(set)
    for item in items:
        if _is_left_out(item.path) or any(map(item.get_closest_marker, ("slow", "nightly"))):
            continue
        is_of_package = item.nodeid.startswith("packages/") and item.path.suffix == ".py"
        if is_of_package and not _IS_WINDOWS:
            taken = functions_by_file[item.path]
            function = item.nodeid.partition("[")[0]
            if function in taken or len(taken) == TESTS_OF_A_FILE:
                continue
            taken.add(function)
        sample.add(item)
    return sample


@cache
def _is_left_out(path: Path) -> bool:
    paths = _LEFT_OUT + (_UNTRIED_ON_WINDOWS if _IS_WINDOWS else _ONLY_ON_WINDOWS)
    return any(path.is_relative_to(_ROOT / one) for one in paths)
