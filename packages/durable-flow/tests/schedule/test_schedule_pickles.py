"""A codec that pickles has stored a schedule's classes under the modules of release 0.2."""

import pickle
from datetime import UTC, datetime

import pytest

from durable_flow.schedule import Scheduled
from durable_flow.schedule._overlap import LastRun, Span
from durable_flow.schedule._plan import Plan
from durable_flow.schedule._round import Change, State


@pytest.mark.parametrize(
    ("module", "kind"),
    [
        ("_plan", Plan),
        ("_overlap", LastRun),
        ("_overlap", Span),
        ("_schedule_round", Change),
        ("_schedule_round", State),
        ("_schedule_list", Scheduled),
    ],
)
def test_a_class_is_found_under_its_former_module(module, kind):
    stored = f"cdurable_flow.{module}\n{kind.__name__}\n."  # how protocol 0 names a class
    assert pickle.loads(stored.encode()) is kind


DUE = datetime(2030, 1, 1, 9, tzinfo=UTC)
PLAN = Plan("0 9 * * *", "UTC", "last")


class Older:
    """Is pickled as an instance of a class that had fewer fields."""

    def __init__(self, kind, values):
        self.kind, self.values = kind, values

    def __reduce__(self):
        return object.__new__, (self.kind,), self.values


@pytest.mark.parametrize(
    ("kind", "values"),
    [
        (Plan, ["0 9 * * *", "UTC", "each", "skip"]),  # of 0.2; the others are of late 0.1
        (Plan, ["0 9 * * *", "UTC", "each"]),
        (State, [PLAN, DUE, True]),
        (Change, [PLAN, True]),
    ],
)
def test_a_field_that_was_added_since_has_its_default(kind, values):
    assert pickle.loads(pickle.dumps(Older(kind, values))) == kind(*values)
