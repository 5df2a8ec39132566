"""Puts statements together, and names them in errors."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from typing import TypeAlias

from psycopg.errors import LockNotAvailable

from durable_postgres import sql
from durable_postgres._driver import Params

Call: TypeAlias = tuple[object, ...]  # the parameters of one call of a statement

GROUP = 256  # calls in one statement at most,
SIZE = 1_000_000  # and so many characters, unless a single call is larger


def in_groups(calls: Sequence[Call]) -> Iterator[Sequence[Call]]:
    """Divides calls into groups, each of which fits into one statement."""
    begin = size = 0
    for end, call in enumerate(calls):
        length = sum(len(one) for one in call if isinstance(one, str))
        if end > begin and (end - begin >= GROUP or size + length > SIZE):
            yield calls[begin:end]
            begin, size = end, 0
        size += length
    if calls:
        yield calls[begin:]


def together(text: str, calls: Sequence[Call]) -> tuple[str, Call]:
    """Returns one statement and its parameters for some calls of a statement of `sql.GROUPED`.

    It gives one row for each.
    """
    return (
        (text, calls[0])
        if len(calls) == 1
        else (sql.GROUPED[text], (json.dumps(calls, default=str),))
    )


def held(text: str, params: Params, patience: float) -> LockNotAvailable:
    """Returns the error of a call that was made again and again in vain."""
    return LockNotAvailable(
        f"somebody else held the workflow for {patience:.0f} s, probably an open transaction: "
        f"{named(text, params)}"
    )


def named(statement: str | bytes, params: Params) -> str:
    """Names a call by its function and its workflow."""
    called = statement.decode() if isinstance(statement, bytes) else statement
    name = called.partition("workflow_")[2].partition("_v1")[0].partition(" ")[0] or called
    # its parameter holds values, which no message may show
    is_group = "jsonb_array_elements" in called
    first = params[0] if isinstance(params, Sequence) and params and not is_group else ""
    return f"{name!r} of {first!r}" if isinstance(first, str) and first else repr(name)


def quoted(schema: str) -> str:
    """Returns a schema's name as an identifier."""
    return '"' + schema.replace('"', '""') + '"'
