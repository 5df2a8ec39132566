"""Where an item is shown. Addresses are relative, because the console may be mounted anywhere."""

from collections.abc import Mapping
from urllib.parse import quote, urlencode

from starlette.datastructures import FormData

from durable_console._web.filters import fields_of_failed, filter_fields

_PAGES_WITH_REMEDIES = ("list?", "workflow?", "schedules#")


def page_of(workflow: str) -> str:
    """Returns the address of a workflow's page."""
    return f"workflow?id={quote(workflow, safe='')}"


def page_of_schedule(name: str, **query: str) -> str:
    """Returns the address of a schedule's entry."""
    return f"{_with_query('schedules', query)}#schedule-{quote(name)}"


def page_of_failed(form: FormData, **query: str) -> str:
    """Returns the address of the failures, with the filter that a form of that page repeats."""
    fields = {"since": form.get("since"), "reason": form.get("text"), **fields_of_failed(form)}
    return _with_query("failed", {**fields, **query})


def page_of_form(action: str, form: FormData) -> str:
    """Returns the address of the item that a form is for, or "" if it names none."""
    back = str(form.get("back", ""))
    if back.startswith(_PAGES_WITH_REMEDIES):
        return back
    if action == "revive-group":
        return page_of_failed(form)
    if action == "bulk":
        return _with_query("bulk", {"action": form.get("action"), **filter_fields(form)})
    if action.endswith("-queue"):
        return f"queues#queue-{quote(str(form.get('queue', '')))}"
    if action.endswith("-schedule"):
        return page_of_schedule(str(form.get("name", "")))
    if action != "start" and form.get("workflow"):
        return page_of(str(form["workflow"]))
    return ""


def _with_query(view: str, fields: Mapping[str, object]) -> str:
    query = urlencode({name: text for name, text in fields.items() if text})
    return f"{view}?{query}" if query else view
