"""A gaps file stays valid when a later clause meets the same gap."""

import pytest

from durable_conformance import check
from durable_conformance._runner.discovery import cases
from durable_conformance._runner.engine import Result
from durable_conformance._runner.gaps import _BUILDS_ON, _WITH_A_SECOND_PROCESS, Gaps
from durable_conformance._store_clauses import store_clauses
from mutants.harness import LabHarness
from mutants.tables import MUTANTS

CASE = "DUR_KEEP_LONG_by_renew_with_waits"


def verdict_with(gap, harness, folder):
    gaps = folder / "gaps.toml"
    gaps.write_text(f'["{harness.title()}"]\n{gap} = "known"')
    (result,) = check(harness, gaps=gaps, only=CASE).results
    return result.verdict


@pytest.mark.parametrize(("gap", "verdict"), [("SCH-WAKE-COUNT", "gap"), ("ANY-ENDS", "broken")])
def test_only_a_related_gap_excuses_a_failure(gap, verdict, tmp_path):
    (mutant,) = [one for one in MUTANTS if str(one) == "DUR-KEEP-LONG: renew resets the counts"]
    with mutant.applied() as harness:
        assert verdict_with(gap, harness, tmp_path) == verdict


def test_a_later_clause_that_holds_does_not_close_the_gap(tmp_path):
    assert verdict_with("SCH-WAKE-COUNT", LabHarness, tmp_path) == "held"


@pytest.mark.parametrize(
    ("gap", "failing", "verdict"),
    [
        ("STR-PUBLISH-APART", "when_a_removal_is_cancelled", "gap"),
        ("PLC-END", "by_renew_with_waits", "gap"),
        ("SCH-NEXT-WAIT", "many_wait_for_work", "gap"),
        ("test_SCH_NEXT_WAIT_and_it_asks_seldom", "many_wait_for_work", "broken"),
        ("CKP-DISCARD-ALL", "when_the_retention_is_over", "gap"),
        ("test_STA_ONCE_a_second_start_changes_nothing", "input_is_woken_once", "gap"),
        ("test_ANY_WHOLE_a_cancelled_read_disturbs_no_other", "costs_no_later_write", "gap"),
        ("STR-READ", "many_wait_for_work", "broken"),
        ("DUR-RETENTION", "when_a_removal_is_cancelled", "broken"),
    ],
)
def test_a_gap_excuses_only_the_tests_that_can_meet_it(gap, failing, verdict):
    (case,) = [one for one in cases() if one.name.endswith(failing)]
    assert Gaps({gap: "known"}).applied(Result(case, "broken")).verdict == verdict


@pytest.mark.parametrize(
    ("gap", "holding", "verdict"),
    [
        ("STR-READ", "a_reader_sees_another_process", "held"),
        ("STR-READ", "it_waits_for_the_first", "closed"),
        ("test_STR_READ_a_reader_sees_another_process", "a_reader_sees_another_process", "closed"),
        ("ANY-WHOLE", "write_spares_concurrent_ones", "held"),
        ("ANY-WAITERS", "many_wait_for_work", "closed"),
    ],
)
def test_a_later_test_does_not_close_the_gap_of_an_older_clause(gap, holding, verdict):
    (case,) = [one for one in cases() if one.name.endswith(holding)]
    assert Gaps({gap: "known"}).applied(Result(case, "held")).verdict == verdict


def test_the_table_names_tests_and_clauses():
    assert set().union(*_BUILDS_ON.values()) <= store_clauses().keys()
    for start in (*_BUILDS_ON, *_WITH_A_SECOND_PROCESS):
        assert any(case.name.startswith(start) for case in cases()), start
