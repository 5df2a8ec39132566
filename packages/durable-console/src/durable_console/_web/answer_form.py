"""Reads and sends the form for an answer. If that is a class, each field has an input."""

import json

from starlette.datastructures import FormData

from durable_console._service.actions.operations import WorkflowHandle, answered_before
from durable_console._service.reading import queries
from durable_console._web.typed_fields import Mistyped, about
from durable_core import NotAsked
from durable_flow.inputs._answers import read_field
from durable_flow.runtime._interface.operators import check_type
from durable_flow.runtime.client.answer_types import AnswerField, answer_type

# Prefixes the input of each field, whose name may clash with the form's own "key" or "workflow".
PREFIX = "field:"


async def send_answer(handle: WorkflowHandle, key: str, form: FormData) -> None:
    """Answers a wait. Raises: `ValueError`, which is `Mistyped` only while the wait is open."""
    await handle.check_answer(key)
    try:
        value = await _read_answer(handle, key, form)
        recorded = await handle.answer(key, value)
    except ValueError, NotAsked:
        await handle.check_is_open(key)
        raise
    if not recorded.first:
        raise answered_before(key, recorded.value)


async def _read_answer(handle: WorkflowHandle, key: str, form: FormData) -> object:
    store, workflow = handle.store, handle.workflow
    wait_type = await queries.wait_type(store, workflow, key)
    refusal = str(form.get("why", "")).strip()
    value: object
    if any(name.startswith(PREFIX) for name in form):
        value = _answer_from_fields(workflow, key, wait_type, form)
    elif refusal.lower() not in ("", "yes", "true"):
        # A typed reason is sent as a refusal, unless an agent would read that text as an approval.
        value = refusal
    elif text := str(form.get("value", "")):
        with about("value"):
            value = await queries.answer_of(store, workflow, key, text)
    else:
        raise Mistyped("this must not be empty", "value")
    if handle.listed is not None and wait_type:
        with about():
            check_type(handle.listed, key, value, wait_type)
    return value


def option_value(choice: object) -> str:
    """Returns what the option for one choice sends."""
    return json.dumps(choice, ensure_ascii=False)


def _answer_from_fields(
    workflow: str, key: str, wait_type: str, form: FormData
) -> dict[str, object]:
    """Returns the answer that a form holds.

    An empty input leaves its field out, or means `None` where that is required.

    Raises: `ValueError`.
    """
    fields = answer_type(wait_type).fields
    submitted = {name.removeprefix(PREFIX) for name in form if name.startswith(PREFIX)}
    if submitted != {field.name for field in fields}:
        raise ValueError(f"{workflow} no longer waits for these fields under {key!r}")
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
        raise Mistyped(f"{field.name!r} has to be {field.description}, and {refused}") from None
