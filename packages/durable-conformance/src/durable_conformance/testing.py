"""For an application's tests: a fault at each step, a crash after each record, a manual clock."""

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_flow.testing import (
    Ended,
    Messages,
    Replayed,
    Simulation,
    Survived,
    crash_everywhere,
    one_pass,
    replay,
    simulate,
    skip_time,
)

__all__ = [
    "Ended",
    "ManualClock",
    "MemoryDurable",
    "Messages",
    "Replayed",
    "Simulation",
    "Survived",
    "crash_everywhere",
    "one_pass",
    "replay",
    "simulate",
    "skip_time",
]
