"""`DURABLE_ACCEPT`, as people and templates write it."""

import pytest

from durable_core._flow import only_reading
from durable_core.backend import risks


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
