"""Tells when a start need not check its input by storing and parsing it on trial."""

from durable_core import keys
from durable_core.engines.values import (
    comes_back,
    unread,
)


def is_sure_input(workflow: str, declared: object, value: object) -> bool:
    """Returns whether parsing an input on trial would neither refuse nor log anything.

    That is not so if an earlier input of the same workflow has lost types, which parsing reports.
    """
    return (workflow, keys.INPUT) not in unread and comes_back(declared, value)
