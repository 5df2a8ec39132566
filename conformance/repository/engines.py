"""The pytest plugin for `--engine=kernel`, which runs the specification on the new engine.

The files in `kernel_failures/` list the tests that fail there, each below a `## ` with its cause. A
line without parameters stands for all cases of its test. A listed test that passes fails the run.
"""

import os
import signal
from collections.abc import Generator
from functools import cache
from pathlib import Path
from types import FrameType

import pytest

FAILURES = Path(__file__).with_name("kernel_failures")

_SITE = Path(__file__).with_name("kernel_site")
_INTERNALS = "packages/*/tests/internals"  # they pin the other engine
_PATIENCE = 60.0  # seconds for a test. A `slow` one gets ten times as long
_PATIENCE_IF_LISTED = 1.0  # some of those hang
_NOT_STRICT = "Unexplained, and only by chance or in the teardown"
_LEFT_BY_FAILED_TESTS = "ignore::pytest.PytestUnraisableExceptionWarning"  # is found in later ones
_HANGS = "the test hangs"
_AGAIN = 0.5  # seconds, since an event loop may swallow the failure, or hang as it closes


def pytest_addoption(parser: pytest.Parser) -> None:
    """Adds the option."""
    parser.addoption(
        "--engine",
        choices=["kernel"],
        help="run all passes on this engine, and expect the listed tests to fail",
    )


@cache
def expected_failures() -> dict[str, str]:
    """Returns the heading of each listed test, by its id."""
    causes: dict[str, str] = {}
    cause = ""
    for file in sorted(FAILURES.glob("*.txt")):
        for line in file.read_text("utf-8").splitlines():
            if line.startswith("## "):
                cause = line.removeprefix("## ")
            elif line and not line.startswith("#"):
                causes[line] = cause
    return causes


def cause_of(item: pytest.Item) -> str | None:
    """Returns why a test is expected to fail."""
    causes = expected_failures()
    return causes.get(item.nodeid) or causes.get(item.nodeid.partition("[")[0])


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Leaves out the tests of the other engine's internals."""
    return (config.getoption("engine") and collection_path.match(_INTERNALS)) or None


def pytest_itemcollected(item: pytest.Item) -> None:
    """Marks the listed tests."""
    if item.config.getoption("engine"):
        item.add_marker(pytest.mark.timeout(0))  # `_with_alarm` has the alarm
        item.add_marker(pytest.mark.filterwarnings(_LEFT_BY_FAILED_TESTS))
        if (cause := cause_of(item)) is not None:
            item.add_marker(pytest.mark.xfail(reason=cause, strict=cause != _NOT_STRICT))


def _with_alarm(item: pytest.Item) -> Generator[None, object, object]:
    """Interrupts a test that hangs, again and again until it has ended."""
    if not item.config.getoption("engine") or not hasattr(signal, "setitimer"):
        return (yield)
    patience = _PATIENCE * (10 if item.get_closest_marker("slow") else 1)
    has_hung = False

    def interrupt(_number: int, _frame: FrameType | None) -> None:
        nonlocal has_hung
        has_hung = True
        pytest.fail(_HANGS)

    previous = signal.signal(signal.SIGALRM, interrupt)
    signal.setitimer(
        signal.ITIMER_REAL, _PATIENCE_IF_LISTED if cause_of(item) else patience, _AGAIN
    )
    try:
        return (yield)
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, previous)
        if has_hung:  # pytest cannot show a traceback that ends between two lines
            raise pytest.fail.Exception(_HANGS, pytrace=False) from None


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None, object, object]:
    """Runs the test under the alarm."""
    return (yield from _with_alarm(item))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item: pytest.Item) -> Generator[None, object, object]:
    """Closes its fixtures and its event loop under the alarm."""
    return (yield from _with_alarm(item))


@pytest.fixture
def new_engine(monkeypatch: pytest.MonkeyPatch) -> None:
    """Has a test, and the processes that it starts, use the engine of `durable_core._kernel`."""
    from durable_core._kernel.engine import Kernel

    monkeypatch.setattr("durable_core._seam.new_engine", Kernel())
    monkeypatch.setenv("PYTHONPATH", str(_SITE), prepend=os.pathsep)


@pytest.fixture(autouse=True)
def _engine_of_the_option(request: pytest.FixtureRequest) -> None:
    if request.config.getoption("engine"):
        request.getfixturevalue("new_engine")
