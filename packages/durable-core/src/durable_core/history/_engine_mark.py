"""The *mark* of a later engine, which bars this release from running a workflow.

The mark is the last record of the order of parallel calls, which earlier releases cannot parse:

    "life:order:3": {"order": [{"engine": 2, "after": 7}]}

It precedes the first record that this release would misread. `after` counts the records from before
that engine. `Again` removes the mark with the other records.
"""

from durable_core import keys
from durable_core.errors import Misconfigured, NotParsed
from durable_core.history._order import engine_in, order_key
from durable_core.history._records import History, count_numbered

_FIRST = order_key(1)

NEEDS_LATER_RELEASE = "it needs a worker of a later release"
"""Begins the reason that a worker stores for a marked workflow.

Do not reword it: a later worker can tell only from this text which workflows wait for it.
"""


class Untranslatable(Misconfigured):
    """The engine cannot tell how a stored workflow got to where it is, and has not touched it."""

    def __init__(self, workflow: str, reason: str, remedy: str) -> None:
        super().__init__(workflow, reason, remedy)
        self.workflow = workflow
        self.reason = reason
        self.remedy = remedy

    def __str__(self) -> str:
        what = f"workflow {self.workflow!r} cannot go on, and is unchanged"
        return f"{what}: {self.reason}. {self.remedy}"


def has_later_engines_mark(records: History) -> bool:
    """Returns whether only a later release can run a workflow. It reads at most one value."""
    return _FIRST in records and engine_of_mark(records) is not None


def engine_of_mark(records: History) -> int | None:
    """Returns the number of the engine that has marked a history, if any has."""
    if not (count := count_numbered(records, keys.ORDER)):
        return None
    try:
        return engine_in(records[order_key(count)])
    except NotParsed:  # of the codec, which whoever reads the order reports
        return None


def boundary_of(records: History) -> int | None:
    """Returns how many records the mark counts, or `None` without a mark."""
    if not has_later_engines_mark(records):
        return None
    match records[order_key(count_numbered(records, keys.ORDER))]:
        case {"order": [{"after": int(after)}]}:
            return after
        case _:
            return 0


def next_mark(records: History, engine: int, after: int) -> tuple[str, dict[str, object]]:
    """Returns the key and the value of the mark for a history that has none."""
    key = order_key(count_numbered(records, keys.ORDER) + 1)
    return key, {"order": [{"engine": engine, "after": after}]}
