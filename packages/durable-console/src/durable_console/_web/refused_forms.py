"""Repeats a form that was refused, so that nothing has to be typed again."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from durable_console._web.answer_form import PREFIX


class _Layout(NamedTuple):
    button: str
    labels: Mapping[str, str]  # of the inputs that a person fills in
    method: str = "post"


_NAME_AND_QUEUE = {"name": "Name", "queue": "Queue"}
_LAYOUTS = {
    "supply": _Layout("Record the result", {"value": "Result, as JSON"}),
    "answer": _Layout("Send", {"value": "Answer", "why": "Reason"}),
    "fork": _Layout("Fork", {"new": "New id"}),
    "cancel": _Layout("Cancel the run", {"why": "Reason"}),
    "count-backfill-schedule": _Layout(
        "Count these runs", {"since": "From (UTC)", "until": "To (UTC)"}
    ),
    "start": _Layout(
        "Start",
        {
            "workflow": "Id",
            "value": "Input, as JSON",
            "tag": "Tags",
            "queue": "Queue",
            "delay": "Delay",
            "deadline": "Deadline",
        },
    ),
    "list": _Layout(
        "Find",
        {
            **_NAME_AND_QUEUE,
            "contains": "Id contains",
            "prefix": "Id begins with",
            "tag": "Tags",
            "reason": "Error contains",
            "before": "Changed before (UTC)",
        },
        "get",
    ),
    "failed": _Layout(
        "Find", {"since": "Since (UTC)", "reason": "Error contains", **_NAME_AND_QUEUE}, "get"
    ),
    "runs": _Layout("Search", {"name": "Name", "search": "In arguments and context"}, "get"),
    "keys": _Layout("Find", {"name": "Name", "key": "Key"}, "get"),
}


class Typed(NamedTuple):
    """An input, and what it held."""

    name: str
    label: str
    text: str

    @property
    def has_lines(self) -> bool:
        """Whether an input for one line would lose something."""
        return "\n" in self.text


@dataclass(frozen=True, slots=True)
class RefusedForm:
    """A form to show again. `action` is its route."""

    action: str
    method: str
    button: str
    typed: list[Typed] = field(default_factory=list[Typed])
    hidden: dict[str, str] = field(default_factory=dict[str, str])


def refused_form(method: str, action: str, given: Mapping[str, object]) -> RefusedForm | None:
    """Returns what was submitted, or `None` for a form without inputs."""
    layout = _LAYOUTS.get(action)
    if layout is None or layout.method != method:
        return None
    refused = RefusedForm(action, method, layout.button)
    for name, value in given.items():
        if name in layout.labels or name.startswith(PREFIX):
            label = layout.labels.get(name, name.removeprefix(PREFIX))
            refused.typed.append(Typed(name, label, str(value)))
        elif method == "post" or name == "state":  # the rest of a search may be what is wrong
            refused.hidden[name] = str(value)
    return refused if refused.typed else None
