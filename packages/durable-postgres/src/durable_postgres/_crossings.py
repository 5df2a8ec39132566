"""Guards a *crossing*, a write that a pass makes to another workflow.

The guard checks in the same commit that the pass still holds its claim, and that the server has
lost none of its records. See `migrations/0016_crossings.sql`.
"""

import json
from collections.abc import Iterable

from durable_core.backend.footing import Footing, Marks
from durable_postgres import _sql
from durable_postgres._marks import marks_as_json
from durable_postgres._statements import Call

ADDED_IN = 16  # the migration that adds the guard
# Before this migration, the end of a pass can hide that its last write to another workflow was
# lost.
COMPLETED_IN = 18


class Crossing:
    """One call in which a pass writes to another workflow.

    `sent` has what its latest attempt sent: the stamp that identifies the write, and the records
    that the server must still have.
    """

    __slots__ = ("footing", "has_ended", "sent")

    def __init__(self, footing: Footing, *, has_ended: bool) -> None:
        self.footing: Footing = footing
        self.has_ended: bool = has_ended
        self.sent: tuple[str, Marks] = "", ()


def with_guards(text: str, params: Call, crossings: Iterable[Crossing]) -> tuple[str, Call]:
    """Returns a statement that is about to be sent, with one guard for each pass that it serves."""
    firsts: dict[Footing, Crossing] = {}
    for crossing in crossings:
        first = firsts.setdefault(crossing.footing, crossing)
        crossing.sent = crossing.footing.begin_crossing() if first is crossing else first.sent
    if not firsts:
        return text, params
    # Sorted by workflow, so that two statements lock the claims in the same order.
    ordered = sorted(firsts.values(), key=lambda crossing: crossing.footing.holder.workflow)
    return _sql.GUARDED[text], (*params, f"[{','.join(map(_guard_as_json, ordered))}]")


def _guard_as_json(crossing: Crossing) -> str:
    holder = crossing.footing.holder
    stamp, named = crossing.sent
    values = holder.workflow, holder.token, crossing.has_ended, stamp
    return f"[{','.join(map(json.dumps, values))},{marks_as_json(named)}]"
