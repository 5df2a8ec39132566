"""`DURABLE_ACCEPT`, as people and templates write it."""

import pytest

from durable_core.backend import risks, settings
from durable_core.backend._reading import only_reading, waived_refusals
from durable_core.errors import Misconfigured


@pytest.mark.parametrize(
    "typed",
    [
        "volatile-redis,evictions",
        " volatile-redis , evictions,\r\n",
        "volatile-redis evictions",
        "VOLATILE_REDIS;Evictions",
        "volatile redis, evictions",
        '"volatile-redis,evictions"',
        "['volatile-redis', 'evictions']",
        "volatile-redis,evictions # not web-roles",
    ],
)
def test_it_accepts_the_named_risks_and_no_other(monkeypatch, caplog, typed):
    monkeypatch.setenv("DURABLE_ACCEPT", typed)
    assert risks.is_accepted("volatile-redis")
    assert risks.is_accepted("evictions")
    assert not risks.is_accepted("web-roles")
    assert caplog.messages == []


@pytest.mark.parametrize("typed", ["eviction", "all", "*", "1", "no-evictions", "evictions=false"])
def test_an_unknown_name_accepts_nothing_and_is_reported(monkeypatch, caplog, typed):
    monkeypatch.setenv("DURABLE_ACCEPT", typed)
    assert not risks.is_accepted("evictions")
    assert not risks.is_accepted("file-mount")
    (warning,) = caplog.messages
    assert f"unknown name {typed!r}" in warning
    assert warning in str(risks.refusal("evictions", "it evicts"))


def test_a_name_of_a_later_release_does_not_disturb_the_others(monkeypatch):
    monkeypatch.setenv("DURABLE_ACCEPT", "later,evictions")
    assert risks.is_accepted("evictions")


def test_a_refusal_keeps_the_names_that_are_accepted_already(monkeypatch):
    monkeypatch.setenv("DURABLE_ACCEPT", "evictions")
    advice = str(risks.refusal("volatile-redis", "it forgets"))
    assert advice.endswith("DURABLE_ACCEPT=evictions,volatile-redis")


def test_a_reader_accepts_every_risk_while_it_reads(monkeypatch):
    monkeypatch.delenv("DURABLE_ACCEPT", raising=False)
    with only_reading():
        assert risks.is_accepted("web-roles")
    assert not risks.is_accepted("web-roles")


def test_a_guard_keeps_what_was_accepted_when_it_was_made(monkeypatch):
    monkeypatch.delenv("DURABLE_ACCEPT", raising=False)
    strict = risks.Guard("evictions")
    monkeypatch.setenv("DURABLE_ACCEPT", "evictions")
    risks.Guard("evictions").refuse("it forgets")
    with pytest.raises(Misconfigured, match="it forgets"):
        strict.refuse("it forgets")


def test_only_its_name_or_a_reading_command_lets_a_risk_pass(monkeypatch):
    """RUN-RISK"""
    monkeypatch.setenv("DURABLE_ACCEPT", "evictions")
    with pytest.raises(Misconfigured, match=r"mount it.*=evictions,file-mount") as refused:
        risks.Guard("file-mount").refuse("mount it")
    with only_reading():
        risks.Guard("evictions").refuse("it forgets")
        risks.Guard("file-mount").refuse("mount it")
        assert waived_refusals() == [str(refused.value)]
    assert waived_refusals() == []


def test_a_setting_that_would_be_misread_is_refused(monkeypatch):
    """RUN-SETTING"""
    monkeypatch.delenv("DURABLE_ACCEPT", raising=False)
    with pytest.raises(Misconfigured, match="create"):
        settings.check_switch("create", "false")
    with pytest.raises(Misconfigured, match="replicas"):
        settings.whole_number("replicas", 1.5, least=0)
    with pytest.raises(Misconfigured, match=r"queue.*odd-names"):
        settings.check_expanded("queue", "${QUEUE}")
    settings.check_expanded("queue", "emails")
