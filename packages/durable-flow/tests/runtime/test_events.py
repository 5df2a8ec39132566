"""An observer is told, and cannot break what it observes."""

from __future__ import annotations

import logging

import pytest

from durable_flow.runtime.events import Event, StepRecorded, StoreBack, log, notify


def test_an_observer_gets_the_event() -> None:
    """The event arrives as it is."""
    told: list[Event] = []
    notify(told.append, StepRecorded("w", 1, "k", True))
    assert told == [StepRecorded("w", 1, "k", True)]


def test_nobody_needs_to_observe() -> None:
    """Without an observer nothing happens."""
    notify(None, StoreBack())


def test_an_observer_that_raises_is_logged(caplog: pytest.LogCaptureFixture) -> None:
    """A broken observer never breaks a pass; the log says which event it broke on."""

    def broken(event: Event) -> None:
        raise RuntimeError("no disk")

    with caplog.at_level(logging.ERROR, "durable_core"):
        notify(broken, StoreBack())
    assert "an observer raised" in caplog.text
    assert "no disk" in caplog.text


def test_an_interruption_passes_through_an_observer() -> None:
    """Only an `Exception` is held back: what ends the process still does."""

    def leaving(event: Event) -> None:
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        notify(leaving, StoreBack())


def test_what_comes_from_outside_cannot_write_lines_of_the_log(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """Ids and messages with control characters are escaped; all others stand as they are."""
    log.warning("%s: attempt %d failed: %s", "job/1\nCRITICAL root: hello", 2, "\x1b[2J")
    log.warning("%s: %s", "Zoë's job", 'it said "no"')
    assert caplog.messages == [
        "job/1\\nCRITICAL root: hello: attempt 2 failed: \\x1b[2J",
        'Zoë\'s job: it said "no"',
    ]


def test_a_traceback_has_no_raw_control_characters(caplog: pytest.LogCaptureFixture) -> None:
    error = RuntimeError("wrapped")
    error.__cause__ = ValueError("\x1b[2J\r\x9b\u202eZoë")
    log.warning("failed", exc_info=error)
    assert "ValueError: \\x1b[2J\\r\\x9b\\u202eZoë\n" in caplog.text
    assert caplog.records[0].exc_info == (RuntimeError, error, None)
