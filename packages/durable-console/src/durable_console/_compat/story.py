"""`durable_console.story` of version 0.1."""

from durable_console._service.timeline import Attempt, Kind, PassSeen, Row, Story, story

__all__ = ["Attempt", "Kind", "PassSeen", "Row", "Story", "story"]
