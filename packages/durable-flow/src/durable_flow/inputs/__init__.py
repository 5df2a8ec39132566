"""Parses durations, times, answers and names of objects, as people enter them.

The CLI and the web console use these functions, and so can an application's own forms and
settings. Each refuses ambiguous text with a `ValueError` that names the cause. For store URLs, see
`durable_core.backend.urls.normalize`.
"""

from durable_flow.inputs._answers import parse_answer
from durable_flow.inputs._durations import parse_duration
from durable_flow.inputs._objects import import_object
from durable_flow.inputs._times import parse_time

__all__ = ["import_object", "parse_answer", "parse_duration", "parse_time"]
