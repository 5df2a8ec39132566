"""Seeing that another process has written, by a look at the log."""

import os
import time
from pathlib import Path
from types import SimpleNamespace

import pytest

from durable_sqlite import _notifications
from durable_sqlite._notifications import LogWatcher


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """The monotonic clock of the watcher, in a list of one."""
    now = [time.monotonic()]
    monkeypatch.setattr(
        _notifications, "time", SimpleNamespace(monotonic=lambda: now[0], time_ns=time.time_ns)
    )
    return now


def log_of(path: Path) -> Path:
    return path.with_name(path.name + "-wal")


def long_ago(path: Path) -> None:
    os.utime(path, ns=(1, 1))


def test_watcher_says_when_the_log_changed(path: Path, clock: list[float]) -> None:
    """A change is a reason to look, and nothing else is."""
    log_of(path).write_bytes(b"one")
    long_ago(log_of(path))
    watcher = LogWatcher(str(path))
    watcher.begin()
    for _ in range(10):
        clock[0] += _notifications.POLL
        assert not watcher.should_query()
    log_of(path).write_bytes(b"two")
    assert watcher.should_query()
    assert not watcher.should_query()


def test_watcher_looks_again_after_a_change(path: Path, clock: list[float]) -> None:
    """The commit may be visible later than the log's change: some looks follow at growing pauses,
    then one every few seconds.
    """
    log_of(path).write_bytes(b"one")
    watcher = LogWatcher(str(path))
    watcher.begin()
    looks: list[float] = []
    began = clock[0]
    while clock[0] < began + 12:
        clock[0] += _notifications.POLL
        if watcher.should_query():
            looks.append(clock[0] - began)
    assert 6 <= len(looks) <= 8
    assert looks[0] < 0.05
    assert sum(look < 1.5 for look in looks) == 4


def test_watcher_of_a_log_that_comes_and_goes(path: Path, clock: list[float]) -> None:
    """Where there is no log the file itself is looked at; that either appears is a change."""
    watcher = LogWatcher(str(path))
    watcher.begin()
    for change in (
        lambda: path.write_bytes(b"file"),
        lambda: log_of(path).write_bytes(b"log"),
        lambda: log_of(path).unlink(),
    ):
        long_gone = clock[0]
        clock[0] = long_gone + 30
        watcher.begin()
        change()
        clock[0] += _notifications.POLL
        assert watcher.should_query()
