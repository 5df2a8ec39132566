"""Remembers the position in the queue from which each running pass was taken."""

from collections import OrderedDict
from datetime import datetime

from durable_core.contract import Pass

_MOST = 100_000  # a pass that has lost its claim may never be ended


class Ranks:
    """The `due` of each turn's wakeup, which the server overwrites when it hands the turn out.

    A pass that joins a wait list leaves it there, to get that position back. [LIM-WAKE]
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
