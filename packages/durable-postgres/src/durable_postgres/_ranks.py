"""Remembers the position in the queue from which each running pass was taken."""

from collections import OrderedDict
from datetime import datetime

from durable_core.contract import Pass

_MOST = 100_000  # bounds the memory: a pass that has lost its claim may never be removed


class Ranks:
    """The due time of each turn's wakeup, its *rank*, which the server overwrites on delivery.

    A pass that joins a wait list stores its rank there, to get its queue position back later.
    [LIM-WAKE]
    """

    def __init__(self) -> None:
        self._ranks: OrderedDict[tuple[str, int], datetime] = OrderedDict()

    def remember(self, holder: Pass, due: datetime) -> None:
        """Notes the rank of a pass that begins."""
        self._ranks[holder.workflow, holder.token] = due
        if len(self._ranks) > _MOST:
            self._ranks.popitem(last=False)

    def get(self, holder: Pass) -> datetime | None:
        """Returns the rank of a pass, or `None` if this store's `begin` did not hand it out."""
        return self._ranks.get((holder.workflow, holder.token))

    def forget(self, holder: Pass) -> None:
        """Forgets a pass that ends."""
        self._ranks.pop((holder.workflow, holder.token), None)
