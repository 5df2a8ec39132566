"""A machine whose clock stands still between two ticks, as on Windows before Python 3.13."""

import itertools
import time
from datetime import timedelta
from types import SimpleNamespace

import pytest

from durable_core import start, status
from durable_sqlite import SqliteDurable, _machine_clock, _transaction


@pytest.fixture
def machine(monkeypatch):
    """Its clock shows `now`. Its counter advances by five microseconds at each reading."""
    counter = itertools.count(step=5_000)
    machine = SimpleNamespace(now=time.time_ns(), perf_counter_ns=counter.__next__)
    machine.time_ns = lambda: machine.now
    monkeypatch.setattr(_machine_clock, "time", machine)
    monkeypatch.setattr(_transaction, "_read_counter", lambda: machine.perf_counter_ns())
    monkeypatch.setattr(_transaction, "clock", _machine_clock.MachineClock().read)
    return machine


async def test_what_one_connection_starts_is_due_for_another_within_the_tick(machine, tmp_path):
    async with SqliteDurable.at(tmp_path / "a.db") as one:
        for number in range(20):
            await start(one, f"w/{number}")
        async with SqliteDurable.at(tmp_path / "a.db") as other:
            assert (await status(other, "w/19")).state == "due"
            turns = await other.begin(timedelta(0), timedelta(minutes=1), limit=20)
    assert [turn.holder.workflow for turn in turns] == [f"w/{number}" for number in range(20)]


@pytest.mark.parametrize("seconds", [-1, 1])
def test_the_estimate_follows_a_clock_that_is_set(machine, seconds):
    _transaction.clock()
    machine.now += seconds * 10**9
    assert _transaction.clock() == machine.now // 1_000


@pytest.mark.parametrize("stalled_at", range(20))
def test_a_thread_that_stalls_between_two_readings_does_not_get_ahead(machine, stalled_at):
    """What it made due would lie in the future for every other connection."""
    readings = itertools.count()

    def precise():
        machine.now += 20_000_000 if next(readings) == stalled_at else 5_000
        return machine.now

    machine.time_ns = machine.perf_counter_ns = precise
    clock = _transaction.Clock()
    for _ in range(8):
        assert clock.read() <= machine.now // 1_000


@pytest.mark.parametrize("stalled_at", range(6))
def test_a_thread_that_stalls_across_a_tick_does_not_set_the_clock_back(machine, stalled_at):
    """What another connection made due would lie in the future for this one."""
    tick = 15_625_000
    delays = []

    def precise():
        machine.now += delays.pop() if delays else 5_000
        return machine.now

    machine.now -= machine.now % tick
    machine.perf_counter_ns = precise
    machine.time_ns = lambda: precise() // tick * tick
    clock = _machine_clock.MachineClock()
    clock.read()

    delays += [tick * 3 // 2] + [5_000] * stalled_at
    while delays:
        clock.read()

    reading = clock.read()
    assert 0 <= machine.now // 1_000 - reading < 100
