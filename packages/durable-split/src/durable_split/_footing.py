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
    if footing.marks and not await checkpointer.extend(holder, lease, lease) and footing.is_lost:
        raise footing.lost()
