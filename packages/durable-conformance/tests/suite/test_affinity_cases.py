"""The cases of `Affinity` blame no store that is slow, polls, or ignores the hint."""

import asyncio
from dataclasses import replace
from datetime import timedelta

import pytest

from durable_conformance import check
from durable_conformance.clock import SystemClock
from mutants.harness import LabHarness
from mutants.keeping import Keeping, KeepingHarness
from mutants.store import Says


def verdicts(*names, harness=KeepingHarness):
    results = [one for name in names for one in check(harness, only=name).results]
    assert [str(one) for one in results if one.verdict not in ("held", "not applicable")] == []
    return {one.verdict for one in results}


def test_a_store_without_the_method_gets_no_case():
    assert verdicts("AFF-", harness=LabHarness) == {"not applicable"}


def test_only_a_method_of_the_class_counts():
    class Forwarding(LabHarness):
        def given(self, durable):
            durable.prefer = lambda turn, period: None
            return durable

    assert verdicts("AFF-", harness=Forwarding) == {"not applicable"}


@pytest.mark.slow
@pytest.mark.parametrize("milliseconds", [0, 40])
def test_twin_the_grace_may_be_short_or_absent(monkeypatch, milliseconds):
    monkeypatch.setattr(Keeping, "grace", lambda _: timedelta(milliseconds=milliseconds))
    assert "held" in verdicts("AFF-")


@pytest.mark.slow
def test_twin_a_reply_may_take_longer_than_the_grace(monkeypatch):
    begin = Keeping.begin

    async def slowly(*arguments, **options):
        turns = await begin(*arguments, **options)
        await asyncio.sleep(0.6)
        return turns

    monkeypatch.setattr(Keeping, "begin", slowly)
    assert verdicts("left_to_a_full_keeper") == {"not applicable"}
    assert verdicts("the_period_ends") == {"held"}


@pytest.mark.slow
def test_twin_a_store_may_only_poll(monkeypatch):
    description = replace(Says().build_description(), poll=timedelta(seconds=0.4))
    monkeypatch.setattr(Says, "build_description", lambda _: description)
    monkeypatch.setattr(Keeping, "sleepers", lambda _: set())
    monkeypatch.setattr(SystemClock, "timer", lambda _, seconds: min(seconds, 0.4))
    assert "held" in verdicts("AFF-FIRST", "AFF-GRACE", "AFF-ABSENT")
