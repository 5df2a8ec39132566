"""For an application's tests: a fault at each step, a crash after each record, a manual clock.

It needs `durable-conformance`, whose `durable_conformance.testing` has the same names.

[RUN-SKIP-TIME] `skip_time` runs every queue that is not paused. The clock stops at each timer, and
    moves only when none of those queues has work.
[RUN-SKIP-TIME-POLLS] The polls of `result_of`, and those for a missing function, do not keep
    `skip_time` from returning. A poll that was planned before the call still takes place.
"""

try:
    from durable_conformance.clock import ManualClock
    from durable_conformance.memory import MemoryDurable
except ModuleNotFoundError as _missing:
    if _missing.name != "durable_conformance":
        raise
    raise ModuleNotFoundError(
        "the test tools of durable-flow need the memory store: install durable-conformance"
    ) from None

from durable_flow.runtime.execution.replay_check import Replayed, replay
from durable_flow.testing._checks import Ended
from durable_flow.testing._crash_test import Survived, crash_everywhere
from durable_flow.testing._driver import Messages
from durable_flow.testing._one_pass import one_pass
from durable_flow.testing._simulation.api import Simulation, simulate
from durable_flow.testing._skipping import skip_time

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
