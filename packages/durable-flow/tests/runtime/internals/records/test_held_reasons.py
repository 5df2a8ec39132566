"""A listing says whether a workflow is held, although a store has only a text for a failure."""

from dataclasses import replace

import pytest

from durable_core._failure_report import reason_of
from durable_core.contract import Listed
from durable_core.engines.records import label_of_held
from durable_core.errors import ChildAbandoned, HistoryLeft, LateStep
from durable_flow.runtime.history._held import HeldAt, held_at

RETRYING = Listed("order/1", "retrying", 1, None, None, None, None, 1, None)


@pytest.mark.parametrize("name", ["charge", 'it\'s "odd"\\', "größe\n': x"])
@pytest.mark.parametrize("kind", [HistoryLeft, ChildAbandoned, LateStep])
def test_a_listing_tells_what_holds_a_workflow(kind, name):
    error = kind(name, name, "more")
    for reason in reason_of(error), f"{label_of_held(error)}<encoded:b:AAAA>":
        assert held_at(replace(RETRYING, reason=reason)) == HeldAt(kind, name)


@pytest.mark.parametrize("reason", [None, "KeyError: 'HistoryLeft'", "HistoryLeft: my own"])
def test_twin_another_failure_holds_nothing(reason):
    assert held_at(replace(RETRYING, reason=reason)) is None
