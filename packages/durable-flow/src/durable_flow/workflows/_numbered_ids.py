"""The ids of the runs that `start_next` numbers, and of their counters."""

import re

RUN_NUMBER = re.compile(r"#([0-9]+)\Z")

_COUNTER = "durable:runs/"


def with_number(fixed: str, number: int) -> str:
    """Returns an id or a key with `#number` added. Number zero adds nothing."""
    return f"{fixed}#{number}" if number else fixed


def without_number(workflow: str) -> str | None:
    """Returns the id of a numbered run without its `#number`, or `None` if it has none."""
    number = RUN_NUMBER.search(workflow)
    return None if number is None else workflow[: number.start()]


def counter_id(fixed: str) -> str:
    """Returns the id of the counter that numbers the runs of `fixed`, an id without a number."""
    return _COUNTER + fixed


def counted_by(counter: str) -> str | None:
    """Reverses `counter_id`. Returns `None` for an id that is not a counter's."""
    return counter.removeprefix(_COUNTER) if counter.startswith(_COUNTER) else None
