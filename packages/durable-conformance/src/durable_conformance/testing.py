"""For an application's tests: a fault at each step, a crash after each record, a manual clock.

`ManualClock` and `MemoryDurable` need only `durable-core`. The other names run the engine of
`durable-flow`, also for a workflow that was written for core alone. Without that package, importing
one of them raises a `ModuleNotFoundError` that says what to install.
"""

from typing import TYPE_CHECKING

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable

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

# Not lazy: the tools save the real clock on import, which must come before a test freezes it.
try:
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
except ModuleNotFoundError as missing:
    if missing.name != "durable_flow":
        raise

if not TYPE_CHECKING:  # or a type checker would accept any name

    def __getattr__(name: str) -> object:
        if name not in __all__:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        # No `name=` is passed, because Python would then suggest another package.
        raise ModuleNotFoundError(
            f"{name} of {__name__} needs the full engine: install durable-flow for your tests"
        )
