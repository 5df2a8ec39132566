"""Reads the form for an answer that is a class: it has one input for each field."""

import json

from starlette.datastructures import FormData

from durable_console._service.reading import queries
from durable_core import Store
from durable_flow.inputs._answers import read_field
from durable_flow.runtime.client.answer_types import AnswerField, answer_type

# before the name of a field, which may be "key" or "workflow" like the form's own inputs
PREFIX = "field:"


def has_fields(form: FormData) -> bool:
    """Returns whether a form holds the fields of an answer, and not a whole value."""
    return any(name.startswith(PREFIX) for name in form)


def option_value(choice: object) -> str:
    """Returns what the option for one choice sends."""
    return json.dumps(choice, ensure_ascii=False)


async def answer_from_fields(
    store: Store, workflow: str, key: str, form: FormData
) -> dict[str, object]:
    """Returns the answer that a form holds.

    An empty input leaves its field out, or means `None` where that is required.

    Raises: `ValueError`.
    """
    wait_type = await queries.wait_type(store, workflow, key)
    fields = answer_type(wait_type).fields
    submitted = {name.removeprefix(PREFIX) for name in form if name.startswith(PREFIX)}
    if submitted != {field.name for field in fields}:
        raise ValueError(
            f"{workflow} does not wait for these fields under {key!r}: reload its page"
        )
    answer: dict[str, object] = {}
    for field in fields:
        if text := str(form[PREFIX + field.name]):
            answer[field.name] = _value_of(field, text, wait_type)
        elif field.is_required and field.takes_none:
            answer[field.name] = None
    return answer


def _value_of(field: AnswerField, text: str, wait_type: str) -> object:
    try:
        return read_field(text, wait_type, field.name, is_text=field.is_text)
    except ValueError as refused:
        raise ValueError(f"{field.name!r} has to be {field.description}, and {refused}") from None
