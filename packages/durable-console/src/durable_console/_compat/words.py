"""`durable_console.words` of version 0.1."""

from datetime import datetime, tzinfo

from durable_console._service.text.causes import pattern
from durable_console._service.text.formatting import (
    INVISIBLE,
    STATES,
    as_text,
    at,
    choices,
    count,
    cut,
    distance,
    exact,
    grouped,
    headline,
    length,
    relative,
    shortened,
    spelled,
    tick,
)
from durable_flow.inputs import parse_answer, parse_time

__all__ = [
    "INVISIBLE",
    "STATES",
    "as_text",
    "at",
    "choices",
    "count",
    "cut",
    "distance",
    "exact",
    "grouped",
    "headline",
    "length",
    "moment_of",
    "pattern",
    "relative",
    "shortened",
    "spelled",
    "tick",
    "value_of",
]


def value_of(text: str, wanted: str = "") -> object:
    """Reads a typed value: see `durable_flow.inputs.parse_answer`."""
    return parse_answer(text, wanted)


def moment_of(text: str, now: datetime, zone: tzinfo | None = None) -> datetime:
    """Reads a time in the past: see `durable_flow.inputs.parse_time`."""
    return parse_time(text, now, zone=zone)
