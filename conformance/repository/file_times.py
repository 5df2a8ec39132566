"""A pytest plugin: `--durations=N` also lists the N test files that took longest."""

from collections import Counter, defaultdict
from itertools import chain

import pytest


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Prints the seconds of each file, with its fixtures, and the number of its cases."""
    if (limit := terminalreporter.config.getoption("durations")) is None:
        return
    seconds: defaultdict[str, float] = defaultdict(float)
    cases: Counter[str] = Counter()
    for report in chain.from_iterable(terminalreporter.stats.values()):
        if isinstance(report, pytest.TestReport):
            seconds[report.fspath] += report.duration
            cases[report.fspath] += report.when == "setup"

    terminalreporter.section(f"slowest files, of {sum(seconds.values()):.0f} s in all processes")
    slowest = sorted(seconds, key=lambda file: seconds[file], reverse=True)
    for file in slowest[: limit or None]:
        terminalreporter.line(f"{seconds[file]:7.1f}s {cases[file]:5} cases  {file}")
