"""The quick test for an unchanged context agrees with the comparison of two snapshots."""

import random
from collections import deque
from types import SimpleNamespace

import pytest

from durable_ai import _snapshots
from durable_ai._snapshots import Differences, snapshot_of

pytestmark = pytest.mark.slow

CHANGES = [
    lambda _: None,
    lambda context: context.rows.append({"a": 1, "b": []}),
    lambda context: context.rows.reverse(),
    lambda context: context.rows[0].update(a=True),
    lambda context: context.rows[0].update(a=context.rows[0].pop("a")),
    lambda context: context.rows[-1]["b"].append(context),
    lambda context: context.seen.add(1),
    lambda context: context.pair[0].append(1),
    lambda context: setattr(context, "more", None),
    lambda context: vars(context).pop("more", None),
]


def test_a_snapshot_is_current_exactly_if_a_comparison_finds_nothing(monkeypatch):
    monkeypatch.setattr(_snapshots, "MAX_ENTRIES", 3)
    for seed in range(40):
        context = SimpleNamespace(rows=[{"a": 1, "b": []}], seen=set(), pair=(deque(), 1))
        for change in random.Random(seed).choices(CHANGES, k=20):
            before = snapshot_of(context)
            change(context)
            found = Differences(before, snapshot_of(context))
            assert before.is_current() == (not found.changes and not found.lost), seed
