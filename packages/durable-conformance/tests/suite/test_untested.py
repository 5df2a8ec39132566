"""A case that could not make its check does not hold, and the report lists what has not run."""

import pytest

from durable_conformance import check
from durable_conformance._runner.report import untested_clauses
from durable_conformance._store_clauses import store_clauses
from durable_conformance._suite import open_transactions
from mutants.crossings import Guard, GuardedHarness, StampingHarness
from mutants.footed import FootedHarness
from mutants.harness import LabHarness, SplitHarness, Transaction

A_GUARD = "DUR_GUARD_nor_does_any_pass"
BESIDE_A_TRANSACTION = "filing_beside_an_open_transaction"


def verdict_and_notes(harness, case):
    report = check(harness, only=case)
    (result,) = report.results
    return result.verdict, "; ".join(report.untested)


def test_a_clause_is_untested_unless_one_of_its_tests_has_run():
    verdicts = [(name, "not applicable") for name in store_clauses() if name.startswith("AFF-")]
    verdicts += [("TAG-SET", "not covered"), ("STA-ONCE", "not applicable"), ("STA-ONCE", "held")]
    assert untested_clauses(verdicts) == ["the clauses TAG-SET, AFF-*"]
    assert untested_clauses([("STA-ONCE", "broken")]) == []


@pytest.mark.parametrize("harness", [GuardedHarness, StampingHarness])
def test_a_guard_is_tested(harness):
    verdict, notes = verdict_and_notes(harness, A_GUARD)
    assert verdict == "held"
    assert "GUARD" not in notes.upper()


class SplitGuardedHarness(SplitHarness):
    checkpointer = GuardedHarness.checkpointer


@pytest.mark.parametrize("harness", [FootedHarness, SplitGuardedHarness])
def test_a_store_that_need_not_guard_and_does_not_is_listed(harness):
    verdict, notes = verdict_and_notes(harness, A_GUARD)
    assert verdict == "not applicable"
    assert "the guard of Guarded, since the store does not check a sender" in notes
    assert "the clauses DUR-GUARD" in notes


def test_twin_a_guard_need_not_reach_another_shard(monkeypatch):
    sender_of = Guard.sender_of

    def in_one_shard(self, name, first, /, *arguments, **options):
        is_elsewhere = isinstance(first, str) and int(first.split("-")[1]) % 2
        return None if is_elsewhere else sender_of(self, name)

    monkeypatch.setattr(Guard, "sender_of", in_one_shard)
    verdict, notes = verdict_and_notes(GuardedHarness, A_GUARD)
    assert verdict == "not applicable"
    assert "as in shards" in notes


def test_a_commit_that_fails_without_a_rival_is_no_conflict(monkeypatch):
    async def time_out(_):
        raise ConnectionError("the transaction has timed out")

    monkeypatch.setattr(Transaction, "commit", time_out)
    (result,) = check(LabHarness, only=BESIDE_A_TRANSACTION).results
    assert result.verdict == "broken"
    assert "without a rival" in result.promised


def test_a_mistake_in_a_commit_is_no_conflict(monkeypatch):
    has_conflict = Transaction.has_conflict
    monkeypatch.setattr(Transaction, "has_conflict", lambda self: has_conflict(self) and len(1))
    (result,) = check(LabHarness, only=BESIDE_A_TRANSACTION).results
    assert result.verdict == "broken"
    assert "TypeError" in result.seen


def test_a_case_in_which_each_commit_conflicts_does_not_hold(monkeypatch):
    commit_after = open_transactions._Commits.commit_after

    async def always_in_conflict(self, rival, application):
        application.has_conflict = lambda: True
        return await commit_after(self, rival, application)

    monkeypatch.setattr(open_transactions._Commits, "commit_after", always_in_conflict)
    verdict, notes = verdict_and_notes(LabHarness, BESIDE_A_TRANSACTION)
    assert verdict == "not applicable"
    assert "filing beside an open transaction, since each commit has failed" in notes
