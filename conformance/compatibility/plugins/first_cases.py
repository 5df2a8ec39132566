"""A pytest plugin that cuts each sweep in the tests of a release to its first case.

It is loaded by its own name, because in the tree of a release `conformance` is the release's.
"""

import re

import pytest

_CLAUSE = re.compile(r".*::test(_[A-Z]+)+(?=_)")
# These are no sweeps: their cases are different programs.
_PROGRAMS = ("::test_a_short_example_runs", "::test_a_program_makes_the_calls_of_its_table")


@pytest.hookimpl(trylast=True)  # after `-m`, `-k` and `--deselect`
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Keeps the first case of each sweep."""
    firsts: dict[str, pytest.Item] = {}
    for item in items:
        firsts.setdefault(_sweep_of(item.nodeid), item)
    items[:] = firsts.values()


def _sweep_of(test: str) -> str:
    """A sweep is the cases of one function, or of one clause of the contract."""
    function = test.partition("[")[0]
    if function.endswith(_PROGRAMS):
        return test
    clause = _CLAUSE.match(test)
    return clause[0] if clause else function
