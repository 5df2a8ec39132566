"""`durable_core.memory` of the first release."""

from durable_core._compat.moved import moved

with moved(__name__, "durable_conformance.memory"):
    from durable_conformance.memory import (
        Memory,
        MemoryCheckpointer,
        MemoryDurable,
        MemoryEffect,
        MemoryScheduler,
    )

__all__ = ["Memory", "MemoryCheckpointer", "MemoryDurable", "MemoryEffect", "MemoryScheduler"]
