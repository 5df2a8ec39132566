"""Converts between Python values and column types."""

import json
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from typing import cast

from durable_core.backend.microseconds import micros


def span(duration: timedelta) -> str:
    """Returns a duration as an interval without days.

    A day is not 24 hours when a session's clock is changed.
    """
    return f"{micros(duration)} microseconds" if duration else "0 microseconds"


def tags_as_json(tags: Mapping[str, str | None] | None) -> str | None:
    """Returns tags as a JSON object, or `None` if there are none."""
    return json.dumps(dict(tags)) if tags else None


def text(value: object) -> str:
    """Returns the value of a text column, typed."""
    assert isinstance(value, str)
    return value


def number(value: object) -> int:
    """Returns the value of a bigint column, typed."""
    assert isinstance(value, int)
    return value


def by_key(keys: object, values: object) -> dict[str, str]:
    """Returns the records in two columns of the type text[]."""
    return dict(zip(cast("list[str]", keys), cast("list[str]", values or []), strict=True))


def instant(value: object) -> datetime:
    """Returns an instant of the server's, which comes in UTC and without its zone."""
    assert isinstance(value, datetime)
    return value.replace(tzinfo=UTC)


def moment(value: object) -> datetime | None:
    """Converts a timestamp column as `instant` does, and NULL to `None`."""
    return None if value is None else instant(value)
