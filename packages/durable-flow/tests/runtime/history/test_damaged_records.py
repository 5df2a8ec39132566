"""The readers of the record format, with records that are damaged, unreadable or missing."""

import pytest

from durable_core import NotParsed, keys
from durable_flow.runtime import history
from durable_flow.runtime.history._calls import calls_in
from durable_flow.runtime.history._context import context_at, context_of
from durable_flow.runtime.history._order import Event, open_before
from durable_flow.runtime.history._records import unnoted_losses
from durable_flow.runtime.history.bad_ends import bad_end_key, open_bad_end
from durable_flow.runtime.history.messages import Envelope
from durable_flow.runtime.history.waiters import awaited_by

CALL = {**Envelope("message", start=1).as_record(), "context": {"from": "call"}}


class Unreadable(dict):
    def __getitem__(self, key):
        raise NotParsed("w", key, "?", "another codec has written it")


def test_a_record_of_another_form_is_read_as_none():
    assert history.cancellation_point({keys.CANCELLED: "text"}) is None
    assert open_bad_end({bad_end_key(1): "text"}) is None
    assert awaited_by({keys.WAITS_FOR + "call": "text"}, "call") is None


def test_an_unreadable_message_starts_no_run_and_has_no_context():
    records = Unreadable({"inbox:1": CALL})
    assert calls_in(records) == []
    assert context_at(records, "inbox:1") == {}


@pytest.mark.parametrize(
    ("inbox", "source"),
    [({"inbox:1": "plain", "inbox:2": CALL}, "call"), ({"inbox:1": "plain"}, "start")],
)
def test_a_job_has_the_context_of_its_first_call_or_else_of_its_start(inbox, source):
    records = {keys.STARTED: {"by_message": True, "context": {"from": "start"}}, **inbox}
    assert context_of("job/waiting:a", records, []) == {"from": source}


def test_damaged_turns_of_timers_are_a_clear_error():
    ticks = {"ticks": ["a", "b"], "count": 3, "turns": "AAAA"}
    with pytest.raises(NotParsed, match="not a valid record of the call order"):
        history.truncate_order("w", {keys.ORDER + "1": {"order": [ticks]}}, bool)


def test_no_call_is_open_before_an_event_that_is_not_stored():
    records = {keys.ORDER + "1": {"order": [], "waiting": ["open"]}}
    assert open_before(records, Event("returned", "other")) == set()


def test_a_void_marker_does_not_hide_the_losses_that_are_noted():
    assert unnoted_losses({"began:1": {"lost": 2}, "began:2": None}, 3) == 1


def test_a_history_of_messages_alone_has_no_crash_count():
    assert history.crash_count({"inbox:1": {"lapses": 1, "crashes": 1}}) is None
