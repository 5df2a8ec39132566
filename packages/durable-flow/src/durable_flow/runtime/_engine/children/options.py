"""The deadline and the tags of a child. Clauses: [RUN-CHILD-OPTIONS]"""

from collections.abc import Mapping
from typing import TypedDict

from durable_flow.runtime.history._start_checks import describe_start
from durable_flow.runtime.history.starts import StartOptions


class ChildOptions(TypedDict, total=False):
    """Fields of a child's `Start`, in a form that a group's input can hold."""

    tags: Mapping[str, str]
    note: object


def checked_options(parent: str, key: str, child: str, given: StartOptions) -> ChildOptions | None:
    """Returns the options of a call, if it has any. Raises as `start` does, and names the call."""
    if all(value is None for value in given.values()):
        return None
    try:
        start = describe_start(child, None, given)
    except (TypeError, ValueError) as error:
        raise type(error)(f"{key!r} of workflow {parent!r} starts no child: {error}") from None
    return ChildOptions(tags=start.tags, note=start.note) if start.tags or start.note else None
