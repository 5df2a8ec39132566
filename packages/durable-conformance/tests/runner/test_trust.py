"""A report says first what a store can be trusted with, and never more than the run has shown."""

import asyncio
from dataclasses import replace
from datetime import timedelta
from types import SimpleNamespace
from xml.etree import ElementTree

import pytest

from durable_conformance import check, plugin
from durable_conformance._models.programs.table import READ_ROWS, WRITE_ROWS
from durable_conformance._runner.discovery import cases
from durable_conformance._runner.engine import Result
from durable_conformance._runner.report import Report, terminal, to_junit, to_markdown
from durable_conformance._runner.trust import standing_of
from durable_conformance._store_clauses import member_of, store_clauses
from durable_conformance._suite._lossy_connection import Line, Unanswered
from durable_core.contract import Description
from mutants.harness import LabHarness
from mutants.store import Checkpointer, Durable

SAID = Description("mine", "1", "yes", "no", "no", True, True, True, True, True, True, timedelta(0))
AT_LEVEL_1 = sum(clause.level == 1 for clause in store_clauses().values())


def report_with(clause="", **changes):
    """Returns a report in which every test holds, except the first of a clause."""
    first = next((case for case in cases() if case.clause.id == clause), None)
    results = [Result(case, "held") for case in cases()]
    results = [replace(one, **changes) if one.case is first else one for one in results]
    return Report("mine", SAID, results, "0", False, 1.0, risks=["a power cut"])


def trusted(report):
    """Returns the first section of the summary, on one line."""
    return " ".join(report.summary.partition(f"\n{report.store}: ")[0].split())


def pytest_summary(report, failed=()):
    tally, lines = plugin._Tally(), []
    for result in report.results:
        properties = {
            "store": report.store,
            "clause": result.case.clause.id,
            "case": result.case.name,
            "not tested": "; ".join(report.risks),
            "verdict": result.verdict,
            "standing": standing_of(result),
            "seen": result.seen,
            **({"member": result.member} if result.member else {}),
        }
        has_failed = result.verdict in ("broken", "closed") or result.case.name in failed
        tally.pytest_runtest_logreport(
            SimpleNamespace(when="call", failed=has_failed, user_properties=properties.items())
        )
    tally.pytest_terminal_summary(SimpleNamespace(section=len, line=lines.append))
    return "\n".join(lines)


def test_a_store_that_holds_everything_is_trusted_at_each_level():
    said = trusted(report_with())
    assert said.startswith("mine can be trusted with these")
    assert f"level 1, what core's engine needs: all {AT_LEVEL_1} clauses that apply" in said
    assert "level 2, what flow's features need: Starter, " in said
    assert "level 3, what only makes it faster: Finisher, " in said


@pytest.mark.parametrize("verdict", ["held", "broken", "closed", "not covered"])
def test_every_form_of_the_report_begins_with_the_summary(verdict):
    report = report_with("STR-READ", verdict=verdict)
    assert terminal(report).startswith(report.summary)
    assert pytest_summary(report).startswith(report.summary)
    assert to_markdown([report]).startswith(f"```text\n{report.summary}\n```")
    first = ElementTree.fromstring(to_junit([report])).find("testsuite/properties/property")
    assert first.attrib == {"name": "summary", "value": report.summary}


@pytest.mark.parametrize(("clause", "level"), [("CKP-LOAD-EMPTY", 1), ("DUR-WITH", 3)])
@pytest.mark.parametrize("verdict", ["broken", "error"])
def test_a_failure_at_any_level_leaves_nothing_trusted(clause, level, verdict):
    """Workers use every protocol that a store has."""
    said = trusted(report_with(clause, verdict=verdict))
    assert said == f"mine cannot be trusted yet. These have failed: level {level}: {clause}"


def test_a_closed_gap_is_named_in_the_headline():
    report = report_with("CKP-RECORD-ONCE", verdict="closed")
    assert trusted(report) == (
        "mine fails the run until you remove these closed gaps: level 1: CKP-RECORD-ONCE"
    )


def test_a_test_that_pytest_fails_after_its_verdict_has_failed():
    summary = pytest_summary(report_with(), failed=[cases()[0].name])
    assert summary.startswith("mine cannot be trusted yet")


@pytest.mark.parametrize(
    ("changes", "section"),
    [
        ({"verdict": "gap"}, "KNOWN GAPS"),
        ({"verdict": "not covered"}, "TESTED IN PART"),
        ({"left_out": "46 programs"}, "TESTED IN PART"),
        ({"verdict": "not applicable", "is_moot": True, "left_out": "the guard"}, "TESTED IN PART"),
    ],
)
def test_one_test_that_has_not_held_in_full_takes_its_clause_out(changes, section):
    report = report_with("ANY-WHOLE", **changes)
    assert f"but 1 of {AT_LEVEL_1} required clauses are unproven" in trusted(report)
    assert "trusted" not in report.summary
    assert "level 1: ANY-WHOLE" in report.summary.partition(section)[2]

    report = report_with("STR-READ", **changes)
    assert trusted(report).count("Streams") == 1
    assert "only 4 of the 5 clauses of Streams" in trusted(report)
    assert "level 2: STR-READ" in report.summary.partition(section)[2]


def test_the_grade_and_the_table_agree_with_the_summary():
    in_part = report_with("ANY-WHOLE", left_out="46 programs")
    others = [one for one in in_part.results if not one.left_out]
    total = len(store_clauses())
    for report, label in [
        (in_part, "tested in part"),
        (replace(in_part, results=others), "not selected in full"),
    ]:
        grade = f"mine: {total - 1} of {total} clauses held, 1 {label}"
        assert str(report).startswith(grade)
        assert pytest_summary(report).endswith(grade)
        assert f"| ANY-WHOLE | {label} |" in to_markdown([report])


def test_nothing_is_trusted_if_every_test_was_skipped():
    whole = report_with()
    skipped = [replace(one, verdict="not applicable") for one in whole.results]
    report = replace(whole, results=skipped)
    assert trusted(report).count(": nothing") == 3
    assert "trusted" not in report.summary
    assert "level 1: " in report.summary.partition("NOT TESTED")[2]


def test_a_required_clause_that_does_not_apply_is_not_called_not_offered():
    whole = report_with()
    results = [
        replace(one, verdict="not applicable", is_moot=True)
        if one.case.clause.id == "DUR-SPLIT-ORDER" or one.case.clause.owner == "Tags"
        else one
        for one in whole.results
    ]
    assert replace(whole, results=results).summary.endswith(
        "mine: for other kinds of store:\n    level 1: DUR-SPLIT-ORDER\n"
        "mine: not offered:\n    level 2: Tags"
    )


def test_a_store_is_not_credited_with_the_clock_that_every_split_store_has():
    assert "OwnClock" not in report_with().summary


@pytest.mark.slow
def test_a_rule_for_every_method_fails_at_the_level_of_the_call(monkeypatch):
    revive = Durable.revive

    async def revives_and_deletes(self, workflow):
        try:
            return await revive(self, workflow)
        except asyncio.CancelledError:
            await self.delete(workflow)
            raise

    monkeypatch.setattr(Durable, "revive", revives_and_deletes)
    report = check(LabHarness, only="a_cancelled_write_is_whole")
    assert trusted(report).endswith("have failed: level 2: ANY-WHOLE in Reviver.revive")
    assert pytest_summary(report).startswith(report.summary.partition("NOT TESTED")[0])
    assert "the rules for every method, and Reviver.revive" in terminal(report)


def test_each_call_of_the_table_is_of_a_protocol():
    methods = {row.method for row in (*WRITE_ROWS, *READ_ROWS)}
    assert {one for one in methods if not member_of(one)} == {"advance", "lose"}


def test_nothing_is_trusted_if_a_test_was_not_selected():
    whole = report_with()
    report = replace(whole, results=whole.results[1:])
    assert trusted(report).endswith(f"and 1 of {len(cases())} tests have not run")
    assert "can be trusted" not in report.summary + pytest_summary(report)


class WithoutStreams(LabHarness):
    offers = LabHarness.offers - {"streams"}
    lacks = {"streams": "it has none"}  # noqa: RUF012


def test_a_protocol_that_the_store_lacks_is_no_risk(monkeypatch):
    monkeypatch.setattr(Checkpointer, "publish", None)
    risks, _, absent = check(WithoutStreams, only="STR-").summary.partition("not offered")
    assert "stream" not in risks.lower()
    assert "level 2: Streams" in absent


def test_a_protocol_that_the_store_has_is_a_risk_whatever_the_harness_says():
    risks = check(WithoutStreams, only="STR-").summary.partition("not offered")[0]
    assert "streams (streams)" in risks
    assert "level 2: Streams" in risks


class Hosted(LabHarness):
    offers = LabHarness.offers - {"wire", "kill"}
    lacks = dict.fromkeys(("wire", "kill"), "it is hosted")


class Embedded(LabHarness):
    offers = Hosted.offers
    has_server = False


class WithAServerToKill(Hosted):
    offers = Hosted.offers | {"kill"}
    has_server = False


def test_a_store_without_a_server_cannot_lose_a_reply():
    report = check(Embedded, only="CKP-CLAIM-REPEAT")
    risks, _, moot = report.summary.partition("for other kinds of store")
    assert "the harness says that there is none (has_server)" in risks
    assert "(wire)" not in risks
    assert "level 1: CKP-CLAIM-REPEAT" in moot
    assert report.exit_code == 0


@pytest.mark.parametrize("harness", [Hosted, WithAServerToKill])
def test_a_store_with_a_server_leaves_a_repeat_unproven(harness):
    risks = check(harness, only="CKP-CLAIM-REPEAT").summary.partition("NOT TESTED")[2]
    assert "a lost reply (wire)" in risks
    assert risks.endswith("level 1: CKP-CLAIM-REPEAT")


def test_a_repeat_does_not_apply_once_the_call_was_seen_to_raise(monkeypatch):
    async def raise_the_loss(_line, call, *_):
        await call
        raise Unanswered

    monkeypatch.setattr(LabHarness, "absent", {"repeat": "the caller repeats"})
    assert check(LabHarness, only="CKP-APPEND-REPEAT").held == 1
    monkeypatch.setattr(Line, "attempt", raise_the_loss)
    summary = check(LabHarness, only="CKP-APPEND-REPEAT").summary
    assert summary.endswith("for other kinds of store:\n    level 1: CKP-APPEND-REPEAT")
