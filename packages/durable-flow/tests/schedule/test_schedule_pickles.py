"""A codec that pickles has stored a schedule's classes under the modules of release 0.2."""

import pickle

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
