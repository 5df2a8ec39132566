"""A method that a store does not have is one cause for many tests, and may be declared."""

import pytest

from durable_conformance import check
from durable_conformance._runner.report import terminal
from mutants.harness import LabHarness
from mutants.store import Checkpointer


async def append(*_: object, **__: object) -> object:
    raise NotImplementedError


class WithoutInbox(LabHarness):
    """A store without an inbox that says so."""

    absent = {"append": "it has no inbox"}  # noqa: RUF012


def test_an_absent_method_is_told_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """The first test in full, and the others by their names."""
    monkeypatch.setattr(Checkpointer, "append", append)
    report = check(LabHarness, only="CKP-APPEND-ONCE")
    assert {one.verdict for one in report.results} == {"broken"}
    text = terminal(report)
    assert text.count("seen: it has no append") == 1
    assert f"{len(report.results) - 1} more saw the same:" in text


def test_what_is_declared_absent_is_not_applicable(monkeypatch: pytest.MonkeyPatch) -> None:
    """With the reason, wherever a test needs it; what does not need it is held as before."""
    monkeypatch.setattr(Checkpointer, "append", append)
    report = check(WithoutInbox, only="CKP-HISTORY-SAME")
    assert {(one.verdict, one.seen) for one in report.results} == {
        ("not applicable", "it has no append: it has no inbox")
    }
    assert check(WithoutInbox, only="CKP-LOAD-EMPTY").exit_code == 0


def test_a_clause_with_tests_that_need_an_absent_method_is_tested_in_part(monkeypatch) -> None:
    monkeypatch.setattr(Checkpointer, "append", append)
    report = check(WithoutInbox, only="CKP-LOAD-ORDER")
    assert {one.verdict for one in report.results} == {"held", "not applicable"}
    untested, _, in_part = report.summary.partition("TESTED IN PART")
    assert "each test that calls append" in untested
    assert "level 1: CKP-LOAD-ORDER" in in_part


async def test_a_group_of_exceptions_is_told_by_what_it_holds() -> None:
    """Each different one once."""
    from durable_conformance._support.expect import Broken, answers

    async def several() -> None:
        raise ExceptionGroup(
            "unhandled errors",
            [ValueError("one"), ExceptionGroup("", [ValueError("one"), KeyError(2)])],
        )

    with pytest.raises(Broken) as raised:
        await answers(several(), "a call")
    assert raised.value.seen == "ValueError: one; KeyError: 2"
