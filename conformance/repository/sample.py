"""The pytest plugin for `--sample`, the short run of the README, and for `--without-sample`."""

import re
import sys
from collections.abc import Generator, Sequence
from functools import cache
from pathlib import Path
from typing import cast

import pytest

_ROOT = Path(__file__).parents[2]
_IS_WINDOWS = sys.platform == "win32"

_CLAUSE = re.compile(r"conformance/test_memory\.py::\w+::test_[A-Z_]+")
_HAS_ITS_CASE = pytest.StashKey[bool]()  # on a test file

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
    "packages/durable-flow/tests/runtime/test_imports.py",
    "packages/durable-flow/tests/worker",
    # They need system packages, which `.ci/run` is still installing during the sample.
    "packages/durable-console/tests/web/test_browser.py",
    "packages/durable-postgres/tests/test_hosting.py",
    "packages/durable-postgres/tests/test_notifications.py",
)

# The sample is all that CI runs on Windows, so there it has these too, and takes each file whole.
_ONLY_ON_WINDOWS = ("conformance/test_sqlite.py",)

_OF_FLOW = [one.name for one in (_ROOT / "packages/durable-flow/tests").iterdir()]

# Many of these assume Unix or a server.
_UNTRIED_ON_WINDOWS = (
    "packages/durable-console/tests",
    "packages/durable-core/tests/values",
    *(f"packages/durable-flow/tests/{name}" for name in _OF_FLOW if name != "runtime"),
    "packages/durable-flow/tests/runtime/engine/cancellation",
    "packages/durable-flow/tests/runtime/engine/failures",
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


@pytest.hookimpl(specname="pytest_pycollect_makeitem", tryfirst=True)
def pytest_skip_later_tests(collector: pytest.Collector) -> list[pytest.Item] | None:
    """Spares each process the making of thousands of cases that it would deselect."""
    return [] if _HAS_ITS_CASE in collector.stash else None


@pytest.hookimpl(wrapper=True)
def pytest_pycollect_makeitem(collector: pytest.Collector) -> Generator[None, object, object]:
    """Notes that a file has given the sample its case."""
    made = yield
    if not (made and collector.config.getoption("sample") and _is_cut_to_one(collector)):
        return made
    if any(isinstance(node, pytest.Item) and _is_quick(node) for node in _as_list(made)):
        collector.stash[_HAS_ITS_CASE] = True
    return made


def _as_list(made: object) -> list[object]:
    return cast("list[object]", made) if isinstance(made, list) else [made]  # as pytest says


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
    """Takes the first quick case of each group."""
    firsts: dict[object, pytest.Item] = {}
    for item in items:
        if not _is_left_out(item.path) and _is_quick(item):
            firsts.setdefault(_group_of(item), item)
    return set(firsts.values())


def _group_of(item: pytest.Item) -> object:
    """A group is a package's test file, a clause of the contract, or else the case alone."""
    if _is_cut_to_one(item):
        return item.path
    clause = None if _IS_WINDOWS else _CLAUSE.match(item.nodeid)
    return item if clause is None else clause[0]


def _is_cut_to_one(node: pytest.Item | pytest.Collector) -> bool:
    """Returns whether a node is in a file of which the sample takes one case."""
    return node.nodeid.startswith("packages/") and node.path.suffix == ".py" and not _IS_WINDOWS


def _is_quick(item: pytest.Item) -> bool:
    return not any(map(item.get_closest_marker, ("slow", "nightly")))


@cache
def _is_left_out(path: Path) -> bool:
    paths = _LEFT_OUT + (_UNTRIED_ON_WINDOWS if _IS_WINDOWS else _ONLY_ON_WINDOWS)
    return any(path.is_relative_to(_ROOT / one) for one in paths)
