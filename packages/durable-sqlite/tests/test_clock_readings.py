"""The store's clock reads two clocks of the machine, and time may pass between the readings."""

import itertools
import time

import pytest

from durable_sqlite import _transaction


@pytest.mark.parametrize("stalled_at", range(10))
def test_a_thread_that_stalls_between_two_readings_does_not_get_ahead(monkeypatch, stalled_at):
    """What it made due would lie in the future for every other connection."""
    readings, now = itertools.count(), time.time_ns()

    def nanoseconds():
        nonlocal now
        now += 20_000_000 if next(readings) == stalled_at else 5_000
        return now

    monkeypatch.setattr(_transaction, "_read_counter", nanoseconds)
    monkeypatch.setattr(_transaction, "clock", lambda: nanoseconds() // 1_000)
    clock = _transaction.Clock()
    for _ in range(8):
        assert clock.read() <= now // 1_000
