"""`durable_core.observer` of the first release."""

from durable_core._compat.moved import moved

with moved(__name__, "durable_core.events"):
    from durable_core.events import (
        ClaimLost,
        Event,
        Observer,
        PassBegan,
        PassEnded,
        PutBack,
        Retried,
        StepRecorded,
        StepReplayed,
        StoreBack,
        StoreLost,
        log,
        notify,
    )
    from durable_core.events import GaveUp as Buried

__all__ = [
    "Buried",
    "ClaimLost",
    "Event",
    "Observer",
    "PassBegan",
    "PassEnded",
    "PutBack",
    "Retried",
    "StepRecorded",
    "StepReplayed",
    "StoreBack",
    "StoreLost",
    "log",
    "notify",
]
