"""The ids of the runs that `start_next` numbers, and of their counters."""

import re

RUN_NUMBER = re.compile(r"#([0-9]+)\Z")

_COUNTER = "durable:runs/"


def with_number(fixed: str, number: int) -> str:
    """Returns the id or the key of a numbered run. Number zero has the fixed one."""
    return f"{fixed}#{number}" if number else fixed


def without_number(workflow: str) -> str | None:
    """Returns the fixed id of a numbered run, or `None` for an id without a number."""
    number = RUN_NUMBER.search(workflow)
    return None if number is None else workflow[: number.start()]


def counter_id(fixed: str) -> str:
    """Returns the id of the counter from which the runs of a fixed id take their numbers."""
    return _COUNTER + fixed


def counted_by(counter: str) -> str | None:
    """Returns the fixed id in a `counter_id`, or `None` for another id."""
    return counter.removeprefix(_COUNTER) if counter.startswith(_COUNTER) else None
