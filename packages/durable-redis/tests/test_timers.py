"""When the poll for a timer arrives at the server. `timing_distance.py` tries whole workers."""

from types import SimpleNamespace

import pytest

from durable_redis import _timers
from durable_redis._notifications import Partitions

DUE_IN = 30.0


@pytest.fixture
def clock(monkeypatch):
    clock = SimpleNamespace(now=0.0)
    clock.monotonic = lambda: clock.now
    monkeypatch.setattr(_timers, "time", clock)
    return clock


def lateness(clock, round_trip, *, left_for=None):
    """Returns how long after the due time a poll arrives."""
    timers = _timers.Timers()
    if left_for is not None:
        timers.give_way(left_for)
    clock.now += round_trip
    timers.note_round_trip(round_trip)
    timers.note_round_trip(round_trip + 1)  # the process was busy
    return round_trip + timers.shift(DUE_IN)


@pytest.mark.parametrize("round_trips", [(0.3, 0.1, 0.0), (0.0, 0.1, 0.3)])
def test_polls_arrive_in_the_order_of_their_chances_at_any_distance(clock, round_trips):
    ordinary = lateness(clock, round_trips[0])
    has_left_another = lateness(clock, round_trips[1], left_for=5)
    has_left_this = lateness(clock, round_trips[2], left_for=DUE_IN)
    assert 0 <= ordinary < has_left_another < 0.1 < has_left_this < 0.31


def test_a_near_worker_keeps_its_timers_and_stops_giving_way(clock):
    timers = _timers.Timers()
    timers.note_round_trip(0.002)
    assert timers.shift(DUE_IN) == 0
    timers.give_way(1)
    clock.now += 121
    assert timers.shift(DUE_IN) == 0


@pytest.mark.parametrize("gives_way", [False, True])
async def test_a_worker_that_gives_way_tells_another_of_a_new_timer_once(gives_way):
    woken, timers = [], []
    listener = SimpleNamespace(
        notifications=[0],
        wake_another=woken.append,
        end_promise=lambda _: None,
        promise_poll=lambda _, seconds: timers.append(seconds),
    )
    partitions = Partitions(listener, 1)
    if gives_way:
        partitions.timers.give_way(3600)

    async def poll(partition):
        return None, DUE_IN

    for _ in range(2):
        await partitions.first(poll, 0, None)
    assert woken == [0] * gives_way
    assert (timers[-1] > DUE_IN) == gives_way
