"""A position in a list of runs, as a text that needs no escaping in a URL."""

import base64
import re
from contextlib import suppress
from datetime import datetime

from durable_core import keys
from durable_core.backend.microseconds import micros_at, moment
from durable_core.errors import shortened

_CURSOR = re.compile(r"t(\d{1,17})\.([\w-]*)", re.ASCII)


def write_cursor(started: datetime, key: str) -> str:
    """Returns the cursor of a run."""
    encoded = base64.urlsafe_b64encode(key.encode()).decode().rstrip("=")
    return f"t{micros_at(started)}.{encoded}"


def read_cursor(name: str, cursor: object) -> tuple[datetime, str]:
    """Returns the time and the id that a cursor stands for. Raises: `ValueError`."""
    if isinstance(cursor, str) and (found := _CURSOR.fullmatch(cursor)):
        microseconds, encoded = found.groups()
        with suppress(ValueError):
            key = base64.urlsafe_b64decode(encoded + "==").decode()
            keys.check_workflow(f"{name}/{key}")
            return moment(int(microseconds)), f"{name}/{key}"
    raise ValueError(
        f"after= takes the cursor of a run of {name!r}, as in after=page[-1].cursor, and not "
        f"{shortened(cursor)}"
    )
