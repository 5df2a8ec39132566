"""What a run says besides its verdicts, and how it ends on Ctrl+C."""

import asyncio
import signal
import sys
from dataclasses import replace
from datetime import timedelta
from xml.etree import ElementTree

import pytest

from durable_conformance import Harness, check
from durable_conformance.__main__ import main
from durable_conformance._runner.report import terminal, to_junit, to_markdown
from mutants.harness import LabHarness
from mutants.store import Checkpointer, Says, Scheduler


class WithoutKill(LabHarness):
    offers = LabHarness.offers - {"kill"}
    lacks = {"kill": "it is hosted"}  # noqa: RUF012


@pytest.mark.parametrize(
    "render", [terminal, lambda one: to_markdown([one]), lambda one: to_junit([one])]
)
def test_each_report_names_the_faults_that_were_not_injected(render):
    report = check(WithoutKill, only="CKP-LOAD-EMPTY")
    assert "not tested" in render(report).lower()
    assert "a crash of the server (kill)" in render(report)
    assert "(stall)" not in render(report)
    assert report.exit_code == 0


def test_a_codec_that_is_not_offered_is_not_tested():
    class WithoutCodec(LabHarness):
        offers = LabHarness.offers - {"codec"}

    assert "(codec)" in terminal(check(WithoutCodec, only="CKP-LOAD-EMPTY"))


@pytest.mark.parametrize(("method", "only"), [("opener", "ANY-OPENER"), ("wire", "nor_a_wakeup")])
def test_a_hook_that_is_offered_without_its_method_is_named(method, only, monkeypatch):
    monkeypatch.setattr(LabHarness, method, getattr(Harness, method))
    report = check(LabHarness, only=only)
    assert report.exit_code == 1
    assert f"LabHarness must define the method `{method}`" in terminal(report)


@pytest.mark.parametrize(
    ("duration", "only", "message"),
    [
        (1800, "", "duration must be a timedelta, not int"),
        (timedelta(0), "", "duration must be more than zero"),
        (timedelta(hours=1), "any-together", "'any-together' selects none"),
    ],
)
def test_a_duration_that_cannot_be_used_is_refused_at_once(duration, only, message):
    with pytest.raises((TypeError, ValueError), match=message):
        check(LabHarness, only=only, duration=duration, told=pytest.fail)


def test_a_kill_that_the_data_need_not_survive_is_not_tested(monkeypatch):
    said = replace(Says().build_description(), survives_kill="unknown")
    monkeypatch.setattr(Says, "build_description", lambda _: said)
    untested = check(LabHarness, only="CKP-LOAD-EMPTY").untested
    assert "a crash of the server (survives_kill is 'unknown')" in untested


@pytest.mark.parametrize(
    "only",
    [
        "names_as_keys_of_clients",
        "an_unknown_workflow_is_empty",
        "they_use_up_nothing",
        "a_cancelled_write",
        "any_records_in_turn",
    ],
)
def test_a_failure_shows_the_traceback_of_the_driver(monkeypatch, only):
    def execute_in_driver():
        raise OSError("error 1064 \x1b\0")

    async def load(*_, **__):
        execute_in_driver()

    monkeypatch.setattr(Checkpointer, "load", load)
    report = check(LabHarness, only=only)
    assert "in execute_in_driver" in terminal(report)
    assert "\x1b" not in terminal(report) + to_markdown([report])
    assert "in execute_in_driver" in "".join(ElementTree.fromstring(to_junit([report])).itertext())


@pytest.mark.parametrize("only", ["SCH-READY", "writes_during_a_stall", "any_wakeups_in_turn"])
@pytest.mark.parametrize("raised", [asyncio.CancelledError, OSError])
def test_ctrl_c_ends_the_run_whatever_the_driver_makes_of_it(monkeypatch, only, raised):
    make_due = Scheduler.make_due
    results = []

    async def interrupted(*_, **__):
        monkeypatch.setattr(Scheduler, "make_due", make_due)
        signal.raise_signal(signal.SIGINT)
        try:
            await asyncio.Event().wait()
        except asyncio.CancelledError:
            raise raised from None

    monkeypatch.setattr(Scheduler, "make_due", interrupted)
    with pytest.raises(KeyboardInterrupt):
        check(LabHarness, only=only, told=results.append)
    assert results == []


def test_an_interrupted_command_prints_the_failures_so_far(monkeypatch, capsys):
    async def interrupted(*_, **__):
        signal.raise_signal(signal.SIGINT)
        await asyncio.Event().wait()

    async def load(*_, **__):
        monkeypatch.setattr(Checkpointer, "load", interrupted)
        raise OSError("error 1064")

    monkeypatch.setattr("sys.path", list(sys.path))
    monkeypatch.setattr(Checkpointer, "load", load)
    assert main([LabHarness.importable(), "--only", "CKP-LOAD-EMPTY"]) == 130
    assert "error 1064" in capsys.readouterr().out


def test_the_grade_of_a_selection_does_not_blame_the_harness():
    grade = str(check(LabHarness, only="CKP-LOAD-EMPTY"))
    assert "not selected" in grade
    assert "not covered" not in grade


def test_a_cancelled_error_of_the_store_is_only_a_failure(monkeypatch):
    async def load(*_, **__):
        raise asyncio.CancelledError

    monkeypatch.setattr(Checkpointer, "load", load)
    assert check(LabHarness, only="CKP-LOAD-EMPTY").exit_code == 1
