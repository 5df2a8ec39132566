"""The cases for a backlog of expired workflows, and for workers that take turns at a stream."""

from datetime import timedelta

import pytest

from durable_conformance import check
from durable_conformance._store_clauses import clause
from mutants.harness import LabHarness
from mutants.options import deletes_in_batches, notes_the_end
from mutants.registry import Mutant
from mutants.store import Datastore, Durable
from mutants.tables import MUTANTS

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("text", "failing"),
    [
        ("only 100 go in a period or a minute", ["deletion_keeps_up_with_a_busy_store"]),
        ("each store object reserves a block of numbers", ["when_store_objects_take_turns"]),
        ("each process reserves a block of numbers", ["when_processes_take_turns"]),
    ],
)
def test_a_store_that_is_right_only_when_quiet_fails_the_case_for_it(text, failing):
    (mutant,) = [one for one in MUTANTS if one.text == text]
    with mutant.applied() as harness:
        results = check(harness, only=mutant.clause.id, quick=False).results
    assert [one.case.body.__name__ for one in results if one.verdict == "broken"] == failing


@pytest.mark.parametrize(
    ("size", "pause"),
    [
        pytest.param(10, lambda _: timedelta(0), id="ten in each begin"),
        pytest.param(10_000, lambda period: period, id="all once in a period"),
    ],
)
def test_twin_a_store_may_delete_in_batches_that_keep_up(size, pause):
    twin = Mutant(clause("DUR-RETENTION"), "a twin", LabHarness)
    twin.also(Durable, begin=deletes_in_batches(size, pause=pause))
    twin.also(Datastore, _keep_expiry=notes_the_end)
    with twin.applied() as harness:
        results = check(harness, only="DUR-RETENTION", quick=False).results
    assert {one.verdict for one in results} == {"held"}, list(map(str, results))
