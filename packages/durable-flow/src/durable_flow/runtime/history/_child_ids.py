"""The ids that the engine gives to children, and the names of the calls of a batch.

`run.children("send", parcel, items)` starts `parcel/<digest>/7` with the call `send 7`. If there
are many items, it starts *groups* such as `durable:children/<digest>`, which start the children.

The forms are templates and not functions, because each replay fills them in for every child.
"""

import re

from durable_core import keys

DEFAULT_ID = "{name}/{idempotency_key:.32}"
ITEM_PREFIX = "{default_id}/"  # followed by the number of the item
ITEM_CALL = "{key} {number}"
GROUP_CALL = "{key}, group {number}"  # `number` is that of the group's first item

_DIGEST = "/[0-9a-f]{32}"


def has_default_id(child: str) -> bool:
    """Returns whether an id derives from the parent's, so that a fork starts another child."""
    return re.search(f"{_DIGEST}(/|$)", child) is not None


def is_item(workflow: str) -> bool:
    """Returns whether an id is that of a child of `run.children`."""
    return re.search(rf"{_DIGEST}/\d+$", workflow) is not None


def is_group(workflow: str) -> bool:
    """Returns whether an id is that of a workflow that starts a part of a large `run.children`."""
    return workflow.startswith(f"{keys.GROUP}/")


def batch_of(call: str) -> str:
    """Returns a call's name without its final number, such as "send" for "send 7", or else "".

    The children of `run.children` and the steps of `run.each` have such names. So may any call that
    a user has numbered.
    """
    name, _, number = call.rpartition(" ")
    return name if number.isdecimal() else ""
