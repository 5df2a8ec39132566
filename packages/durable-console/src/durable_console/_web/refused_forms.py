"""Repeats a form that was refused, so that nothing has to be typed again."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from starlette.datastructures import FormData

from durable_console._web.answer_form import PREFIX
from durable_console._web.forms import page_of


class _Layout(NamedTuple):
    button: str
    labels: Mapping[str, str]  # of the inputs that a person fills in


_LAYOUTS = {
    "supply": _Layout("Record the result", {"value": "Result, as JSON"}),
    "answer": _Layout("Send", {"value": "Answer", "why": "Reason"}),
    "fork": _Layout("Fork", {"new": "New id"}),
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
    button: str
    typed: list[Typed] = field(default_factory=list[Typed])
    hidden: dict[str, str] = field(default_factory=dict[str, str])

    @property
    def page(self) -> str:
        """The address of the workflow that it is for, or ""."""
        return page_of(self.hidden["workflow"]) if "workflow" in self.hidden else ""


def refused_form(action: str, form: FormData) -> RefusedForm | None:
    """Returns what was submitted, or `None` for a form without inputs."""
    layout = _LAYOUTS.get(action)
    if layout is None:
        return None
    refused = RefusedForm(action, layout.button)
    for name, value in form.items():
        if name in layout.labels or name.startswith(PREFIX):
            label = layout.labels.get(name, name.removeprefix(PREFIX))
            refused.typed.append(Typed(name, label, str(value)))
        elif name in ("workflow", "step", "key"):
            refused.hidden[name] = str(value)
    return refused if refused.typed else None
