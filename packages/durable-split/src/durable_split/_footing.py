"""Checks for lost records before a turn ends without a write to the history."""

from datetime import timedelta

from durable_core.backend.footing import Footings
from durable_core.contract import Checkpointer, Footed, Pass, offers


async def check_footing(checkpointer: Checkpointer, holder: Pass, lease: timedelta) -> None:
    """Raises `Fenced` if the checkpointer lacks a record that the pass has seen. [CKP-FOOTING]

    A pass that is only superseded or released gets no error. [DUR-TURN-FENCED]
    """
    footings = checkpointer.footings if offers(checkpointer, Footed) else None
    if not isinstance(footings, Footings):
        return
    footing = footings.of(holder)
    # Unlike `renew`, `extend` also works after the budget is spent.
    if not footing.marks or await checkpointer.extend(holder, lease, lease):
        return
    # Either the claim or a record is gone, and `end` keeps the footing only in the second case.
    footings.end(holder)
    if footings.of(holder) is footing:
        raise footing.lost()
