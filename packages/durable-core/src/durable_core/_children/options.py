"""The deadline and the tags of a child. Clauses: [RUN-CHILD-OPTIONS]"""

from collections.abc import Mapping
from functools import wraps
from typing import TypedDict, cast

from durable_core._functions.unawaited import Method
from durable_core.errors import shortened
from durable_core.history._start_checks import describe_start
from durable_core.history.starts import StartOptions

_OMITTED = object()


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


def noting_omitted_cancellable(method: Method) -> Method:
    """Lets `checked_cancellable` tell `cancellable=False` from a call that leaves it out."""

    @wraps(method)
    def call(*args: object, **options: object) -> object:
        options.setdefault("cancellable", _OMITTED)
        return method(*args, **options)

    return cast("Method", call)  # it takes the same arguments


def checked_cancellable(key: str, cancellable: object) -> bool | None:
    """Returns the option, or `None` if it is omitted. Refuses others, such as the text "False"."""
    if cancellable is _OMITTED:
        return None
    if type(cancellable) is not bool:
        raise TypeError(f"child {key!r} was given cancellable={shortened(cancellable)}: write True")
    return cancellable
