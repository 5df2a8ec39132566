"""The hooks that spare flow a walk of a value."""

from durable_core import keys
from durable_core._engine.records.copies import copy_of
from durable_core._values.conversions import unread
from durable_core._values.plain_form import is_plain
from durable_core._values.plans import comes_back

__all__ = ["copy_of", "is_plain", "is_sure_input"]


def is_sure_input(workflow: str, declared: object, value: object) -> bool:
    """Returns whether a trial read of an input would neither refuse nor log anything.

    A read also reports the types that an earlier input of the same workflow has lost.
    """
    return (workflow, keys.INPUT) not in unread and comes_back(declared, value)
