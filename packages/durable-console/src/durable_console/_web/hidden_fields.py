"""Hidden fields whose values come back from a browser as they were.

A browser submits every line break as CR LF. So a value with a control character travels
percent-encoded, under a marked name.
"""

import re
from urllib.parse import quote, unquote

from markupsafe import Markup
from starlette.datastructures import FormData, UploadFile

_MARK = "quoted:"
_CONTROL = re.compile(r"[\x00-\x1f\x7f-\x9f]")


def hidden(name: str, value: object) -> Markup:
    """Returns a hidden field of a form that is posted."""
    text = str(value)
    if _CONTROL.search(text):
        name, text = _MARK + name, quote(text, safe="")
    return Markup('<input type="hidden" name="{}" value="{}">').format(name, text)


def restored(form: FormData) -> FormData:
    """Returns a form with the names and values that `hidden` was given."""
    fields: list[tuple[str, str | UploadFile]] = []
    for name, value in form.multi_items():
        if name.startswith(_MARK) and isinstance(value, str):
            fields.append((name.removeprefix(_MARK), unquote(value)))
        else:
            fields.append((name, value))
    return FormData(fields)
