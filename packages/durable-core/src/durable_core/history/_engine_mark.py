"""The *mark* of a later engine, which bars this release from running a workflow.

The mark is the last record of the order of parallel calls, which earlier releases cannot parse:

    "life:order:3": {"order": [{"engine": 2, "after": 7}]}

It precedes the first record that this release would misread. `after` counts the records from before
that engine. `Again` removes the mark with the other records.
"""

from durable_core.history._order import order_key
from durable_core.history._records import History

_FIRST = order_key(1)


def has_later_engines_mark(records: History) -> bool:
    """Returns whether only a later release can run a workflow. It reads at most one value."""
    if _FIRST not in records:
        return False
    last = 1
    while order_key(last + 1) in records:
        last += 1
    match records[order_key(last)]:
        case {"order": [{"engine": int()}]}:
            return True
        case _:
            return False
