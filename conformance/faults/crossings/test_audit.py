"""The audit finds each way in which two workflows can disagree, and nothing in a right run."""

from dataclasses import replace

import pytest

from conformance.faults.books import Verdict
from conformance.faults.crossings.audit import Survey, judge_crossings
from conformance.faults.crossings.couriers import Complaint
from durable_core import Failed, Finished

RIGHT = Survey(
    promised={"wallet/1/0", "raffle/1", "courier/1", "courier/2", "bulletin/1"},
    wallets={"wallet/1": ["tea", "jam"]},
    jars={"jar/1": ["tea", "jam"]},
    ends={
        "wallet/1/0": Finished("tea"),
        "wallet/1/1": Finished("jam"),
        "jar/1/a": Finished("tea is number 0"),
        "jar/1/b": Finished("jam is number 1"),
        "thanks/a": Finished("tea is number 0"),
        "thanks/b": Finished("jam is number 1"),
        "raffle/1": Finished({"round/1": "red"}),
        "round/1": Finished("red"),
        "courier/1": Finished("green"),
        "courier/2": Failed("away"),
        "courier:on_failure/2/1": Finished(None),
        "bulletin/1": Finished("blue"),
    },
    handlers={"courier:on_failure/2/1": Complaint("courier/2", "away")},
)


def audit(survey):
    verdict = Verdict()
    judge_crossings(verdict, survey)
    return verdict


def with_end(workflow, end):
    return replace(RIGHT, ends={**RIGHT.ends, workflow: end})


def without(workflow):
    return replace(RIGHT, ends={one: end for one, end in RIGHT.ends.items() if one != workflow})


def with_complaints(*complaints):
    return replace(RIGHT, handlers={str(place): one for place, one in enumerate(complaints)})


def test_workflows_that_agree_have_no_mismatch():
    assert audit(RIGHT).faults == []


MISMATCHES = {
    "a request has run again": (
        with_end("wallet/1/1", Finished("fig")),
        "a wallet's state has 'jam', and its requests lack it",
    ),
    "a state lacks a request": (
        with_end("wallet/1/2", Finished("fig")),
        "its requests have 'fig' more often than a wallet's state",
    ),
    "a jar's request is gone": (
        without("jar/1/b"),
        "a jar's state has 'jam is number 1', and its requests lack it",
    ),
    "a message of then is lost": (
        replace(RIGHT, jars={"jar/1": ["tea"]}),
        "a wallet's state has 'jam', and the jars lack it",
    ),
    "a message of then is doubled": (
        replace(RIGHT, jars={"jar/1": ["tea", "jam", "jam"]}),
        "the jars have 'jam' more often than a wallet's state",
    ),
    "a job of then is lost": (
        without("thanks/b"),
        "a jar's state has 'jam is number 1', and the jobs lack it",
    ),
    "a job of then has outlived its state": (
        with_end("thanks/c", Finished("jam is number 0")),
        "the jobs have 'jam is number 0' more often than a jar's state",
    ),
    "a child has run again": (
        with_end("round/1", Finished("pink")),
        "raffle/1: has 'red' from round/1, which has 'pink'",
    ),
    "a child is gone": (without("round/1"), "raffle/1: has 'red' from round/1, which has None"),
    "a success is handled": (
        with_end("courier/2", Finished("white")),
        "the handlers have Complaint(job='courier/2', reason='away') more often",
    ),
    "a failure is not handled": (with_complaints(), "and the handlers lack it"),
    "a failure is handled twice": (
        with_complaints(Complaint("courier/2", "away"), Complaint("courier/2", "away")),
        "more often than a job's outcome",
    ),
    "another failure is handled": (
        with_complaints(Complaint("courier/2", "asleep")),
        "reason='away'), and the handlers lack it",
    ),
    "a scheduled run is skipped": (
        without("bulletin/1"),
        "bulletin/1: what starts it is recorded, and it does not exist",
    ),
}


@pytest.mark.parametrize(("survey", "expected"), MISMATCHES.values(), ids=MISMATCHES)
def test_the_audit_finds_a_mismatch(survey, expected):
    verdict = audit(survey)
    assert any(expected in line for line in verdict.mismatches), verdict.mismatches
    assert verdict.faults == verdict.mismatches


def test_a_parent_that_still_waits_is_stuck():
    assert audit(with_end("raffle/1", None)).stuck == ["raffle/1: has not ended"]


@pytest.mark.parametrize("workflow", ["bulletin/1", "courier:on_failure/2/1"])
def test_only_a_courier_may_fail(workflow):
    assert audit(with_end(workflow, Failed("no"))).failed == [f"{workflow}: no"]
