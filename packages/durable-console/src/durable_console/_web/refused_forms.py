"""Repeats a form that was refused, so that nothing has to be typed again."""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from starlette.datastructures import FormData

from durable_console._service.actions.operations import WorkflowHandle
from durable_console._service.recovery import supplying
from durable_console._web.answer_form import PREFIX
from durable_console._web.typed_fields import Mistyped, about
from durable_core import Store, keys


class _Layout(NamedTuple):
    button: str
    labels: Mapping[str, str]  # the label of each input that a person fills in
    method: str = "post"


_OF_BOTH_SEARCHES = {
    "find": "Key, id or name",
    "name": "Name",
    "queue": "Queue",
    "contains": "Id contains",
    "prefix": "Id begins with",
    "reason": "Error contains",
}
_LAYOUTS = {
    "supply": _Layout("Record the result …", {"value": "Result, as JSON"}),
    "answer": _Layout("Send", {"value": "Answer", "why": "Reason"}),
    "fork": _Layout("Fork …", {"new": "New id"}),
    "cancel": _Layout("Cancel the run", {"why": "Reason"}),
    "count-backfill-schedule": _Layout(
        "Count these runs", {"since": "From (UTC)", "until": "To (UTC)"}
    ),
    "start": _Layout(
        "Start",
        {
            "workflow": "Id",
            "value": "Input",
            "tag": "Tags",
            "queue": "Queue",
            "delay": "Delay",
            "deadline": "Deadline",
        },
    ),
    "list": _Layout(
        "Find", {**_OF_BOTH_SEARCHES, "tag": "Tags", "before": "Changed before (UTC)"}, "get"
    ),
    "failed": _Layout("Find", {**_OF_BOTH_SEARCHES, "since": "Since (UTC)"}, "get"),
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
        """Whether the text has several lines, and so needs a text area."""
        return "\n" in self.text


@dataclass(frozen=True, slots=True)
class RefusedForm:
    """A form to show again. `action` is its route."""

    action: str
    method: str
    button: str
    typed: list[Typed] = field(default_factory=list[Typed])
    hidden: dict[str, str] = field(default_factory=dict[str, str])

    def input_of(self, error: Exception) -> Typed | None:
        """Returns the input that an error is about, if it says so."""
        name = error.field if isinstance(error, Mistyped) else ""
        return next((one for one in self.typed if one.name == name), None)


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
        elif method == "post" or name == "state":
            # A search drops its other hidden fields, because one of them may be the error.
            refused.hidden[name] = str(value)
    return refused if refused.typed else None


type _Act[T] = Callable[[FormData], Awaitable[T]]


def with_blame[T](store: Store, acts: Mapping[str, _Act[T]]) -> dict[str, _Act[T]]:
    """Wraps the form handlers that do not raise `Mistyped` themselves.

    If the step or schedule would still accept the action, a refusal must be about the typed text.
    It then becomes `Mistyped`, so that the form is offered again.
    """

    def wrap(act: _Act[T], takes_it: Callable[[Store, FormData], Awaitable[bool]]) -> _Act[T]:
        async def blaming(form: FormData) -> T:
            try:
                with about():
                    return await act(form)
            except Mistyped as refusal:
                if await takes_it(store, form):
                    raise
                raise ValueError(str(refusal)) from refusal

        return blaming

    checks = {"supply": _takes_result, "count-backfill-schedule": _takes_backfill}
    return {**acts, **{name: wrap(acts[name], check) for name, check in checks.items()}}


async def _takes_result(store: Store, form: FormData) -> bool:
    one = (await WorkflowHandle.open(store, str(form.get("workflow", "")))).listed
    if one is not None:  # `find_target` raises, with the reason, if the step takes no result.
        await supplying.find_target(store, one, str(form.get("step", "")), is_safe=True)
    return one is not None


async def _takes_backfill(store: Store, form: FormData) -> bool:
    name = str(form.get("name", "")).removeprefix(keys.SCHEDULE)
    one = (await WorkflowHandle.open(store, keys.SCHEDULE + name)).listed
    return one is not None and one.state != "finished"
