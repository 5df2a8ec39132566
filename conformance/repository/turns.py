"""The pytest plugin for `--turn`, with which a run takes only a share of the slow tests."""

from collections import Counter
from collections.abc import Sequence
from zlib import crc32

import pytest

TURNS = 18  # so many consecutive turns run every slow test


def pytest_addoption(parser: pytest.Parser) -> None:
    """Adds `--turn`."""
    parser.addoption(
        "--turn", type=int, metavar="NUMBER", help="run only this turn's share of the slow tests"
    )


def selected(config: pytest.Config, items: Sequence[pytest.Item]) -> set[pytest.Item]:
    """Returns the cases that `--turn` leaves."""
    if (turn := config.getoption("turn")) is None:
        return set(items)
    of_other_turns = {item for item, own in deal(items).items() if own != turn % TURNS}
    return set(items) - of_other_turns


def deal(items: Sequence[pytest.Item]) -> dict[pytest.Item, int]:
    """Returns the turn of each case that takes turns.

    The cases of a function are dealt out one by one. Its name decides where that begins, so a new
    test moves no other.
    """
    turns: dict[pytest.Item, int] = {}
    dealt: Counter[str] = Counter()
    for item in items:
        if item.get_closest_marker("slow") and not item.get_closest_marker("every_turn"):
            function = item.nodeid.partition("[")[0]
            dealt[function] += 1
            turns[item] = (crc32(function.encode()) + dealt[function]) % TURNS
    return turns
