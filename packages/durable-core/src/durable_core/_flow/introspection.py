"""What flow asks about tasks, threads and bytecode. None of these knows of a pass."""

from durable_core._introspection.tasks import (
    suspended_frames,
)
from durable_core._introspection.unwinding import obstacle_among

__all__ = [
    "obstacle_among",
    "suspended_frames",
]
