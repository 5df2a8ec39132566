"""The record format. The literals are what released versions have stored."""

from datetime import UTC, datetime

from durable_core.contract import Failed, Finished
from durable_flow.runtime import history

NOON = datetime(2026, 1, 1, 12, tzinfo=UTC)
RETRIED = {"kind": "OSError", "message": "down", "attempt": 1, "due": "2026-01-01T12:00:00+00:00"}
LAST = {"kind": "OSError", "message": "down", "attempt": 2, "due": None}


def test_an_attempt_is_written_as_it_is_read():
    assert history.read_attempt(RETRIED) == history.Attempt("OSError", "down", 1, NOON)
    for record in RETRIED, LAST:
        assert list(history.read_attempt(record).as_record().items()) == list(record.items())


def test_a_step_with_a_scheduled_retry_has_not_failed():
    records = {"again:1:a:b": RETRIED, "again:1:other": LAST}
    assert history.next_attempt_due(records, "a:b") == NOON
    assert history.failure_key(records, "a:b") is None
    assert history.next_attempt_key(records, "a:b") == "again:2:a:b"
    assert history.call_of("again:2:a:b") == "a:b"


def test_a_step_has_failed_after_its_last_attempt_until_a_new_round_begins():
    records = {"again:1:pay": RETRIED, "again:2:pay": LAST}
    assert history.failure_key(records, "pay") == "again:2:pay"
    records["again:3:pay"] = None
    assert history.failure_key(records, "pay") is None
    assert history.last_attempt(records, "pay") is None
    assert history.attempt_keys(records, "pay") == list(records)


def test_a_recorded_failure_settles_an_at_most_once_step():
    records = {"start:pay": 1}
    assert history.is_outcome_unknown(records, "pay")
    records["failed:pay"] = history.RecordedFailure("Declined", "no").as_record()
    assert records["failed:pay"] == {"kind": "Declined", "message": "no"}
    assert history.failure_key(records, "pay") == "failed:pay"
    assert not history.is_outcome_unknown(records, "pay")


def test_a_step_of_data_format_1_is_no_child():
    records = {"child:old": 3, "life:format": 1, "child:ship": "ship/1"}
    assert history.children(records) == {"ship": "ship/1"}
    assert history.child_end_key(records, "ship") == "ended:ship/1"
    assert history.child_end_key(records, "other") is None


def test_the_end_of_a_child_says_how_it_ended():
    finished = history.child_end_record(Finished({"kind": "x"}))
    cancelled = history.child_end_record(Finished(history.cancelled_outcome("why")))
    assert finished == {"value": {"kind": "x"}}
    assert cancelled == {"kind": "Cancelled", "message": "why"}
    assert history.child_failure_kind(finished) == ""
    assert history.child_failure_kind(history.child_end_record(Failed("boom"))) == "Failed"


def test_the_parent_is_found_in_each_of_its_lives():
    assert history.parent_record("order/1", "ship") == ["order/1", "ship"]
    assert history.parent_of({"parent:": ["order/1", "ship"]}) == "order/1"
    assert history.parent_of({"parent:": history.parent_record("order/1", "ship", 7)}) == "order/1"
    assert history.parent_of({}) is None


def test_a_note_holds_until_a_pass_makes_progress():
    records = {history.began_key(3): history.CrashCount(2, 1).as_record(), "cancel:": ""}
    assert records["began:3"] == {"lapses": 2, "crashes": 1}
    assert history.crash_count(records) == history.CrashCount(2, 1)
    assert history.crash_count({**records, "pay": 1}) is None


def test_a_reported_failure_holds_until_the_child_runs_again():
    records = {history.failure_report_key(3): history.failure_report_record("boom")}
    assert records == {"began:3, ended": {"told": "boom"}}
    assert history.reported_failure(records) == "boom"
    assert history.reported_failure({**records, "began:4": None}) is None


def test_a_cancellation_is_pending_until_a_call_is_chosen():
    records = {"cancel:": "why"}
    assert history.is_cancellation_pending(records)
    records["cancelled:"] = {"call": "pay", "at": "2026-01-01T12:00:00+00:00"}
    assert not history.is_cancellation_pending(records)
    assert history.cancellation_point(records) == history.CancellationPoint("pay", NOON)
    assert history.cancellation_point(records).as_record() == records["cancelled:"]


def test_the_outcome_tells_a_cancellation_from_a_result():
    assert history.read_outcome({"cancelled:": "why"}) == Failed("why", cancelled=True)
    assert history.read_outcome({"total": 3}) == Finished({"total": 3})
