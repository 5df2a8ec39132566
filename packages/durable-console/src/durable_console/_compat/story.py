"""`durable_console.story` of version 0.1."""

from durable_console._service.timeline import (
    Attempt,
    Kind,
    PassSeen,
    Row,
)
from durable_console._service.timeline import (
    Timeline as Story,
)
from durable_console._service.timeline import (
    build_timeline as story,
)

__all__ = ["Attempt", "Kind", "PassSeen", "Row", "Story", "story"]
