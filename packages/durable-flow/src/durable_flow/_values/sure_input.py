"""Tells when a start may skip the trial read of its input."""

from durable_core import keys
from durable_core.engines.values import (
    comes_back,
    unread,
)


def is_sure_input(workflow: str, declared: object, value: object) -> bool:
    """Returns whether a trial read of an input would neither refuse nor log anything.

    A read also reports the types that an earlier input of the same workflow has lost.
    """
    return (workflow, keys.INPUT) not in unread and comes_back(declared, value)
