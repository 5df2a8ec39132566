"""Detects the record with which a later release forbids this one to run a workflow.

That record is the *mark*. It is the last record of the order of parallel calls, in a form that
earlier releases cannot parse:

    "life:order:3": {"order": [{"engine": 2, "after": 7}]}

It precedes the first record that this release would misread. `after` counts the records from before
the later release. `Again` removes the mark with the other records.
"""

from durable_core.engines.records import History
from durable_core.errors import NotParsed
from durable_flow.runtime.history._order import is_engine_mark, order_key, order_keys

_FIRST = order_key(1)

NEEDS_LATER_RELEASE = "it needs a worker of a later release"
"""Begins the reason that a worker stores for a workflow that only a later release can run.

Do not reword it: a later worker can tell only from this text which workflows wait for it.
"""


def has_later_engines_mark(records: History) -> bool:
    """Returns whether only a later release can run a workflow. It reads only a few values."""
    if _FIRST not in records:
        return False
    order = list(order_keys(records))
    try:
        return bool(order) and is_engine_mark(records[order[-1]])
    except NotParsed:  # a codec error, which is reported when the order is replayed
        return False
