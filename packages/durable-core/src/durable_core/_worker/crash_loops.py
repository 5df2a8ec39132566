"""Finds the workflows whose body kills its process, so that they do not do so for ever.

Clauses: [RUN-WORK-SUSPECT]
"""

from __future__ import annotations

from collections.abc import Mapping
from datetime import timedelta
from typing import TYPE_CHECKING, Generic

from durable_core._backoff import SOON
from durable_core._engine.children import last_began
from durable_core._worker.decisions import Fail, HandBack
from durable_core.contract import E, Pass, Turn
from durable_core.keys import BEGAN

if TYPE_CHECKING:
    from durable_core._worker.outage import Outage
    from durable_core.worker import Worker


_LOOKED_AT = 2  # a workflow is a suspect after this many lapses in a row
_MOST_FACTORS = 3  # so that nobody waits for longer than 64 thirds of a lease


class Suspects(Generic[E]):
    """Counts the crashes of a workflow, and says whether its body may run again.

    A lapsed delivery does not prove that the body ran: the store may have been unreachable, or the
    reply to `begin` too late. So after two lapses a record is written before the body runs, and
    only lapses after that record count as crashes.

    A crash does not prove that the body caused it: the application may always end after a while. So
    the workflow runs again only in a process that has survived without it: for a third of a lease,
    and four times as long after each further crash.
    """

    def __init__(self, worker: Worker[E], outage: Outage, *, settling: bool) -> None:
        self._worker, self._outage = worker, outage
        self._began = float("-inf") if settling else worker.monotonic()
        self._running: Pass | None = None

    async def refusal(self, turn: Turn, records: Mapping[str, object]) -> Fail | HandBack | None:
        """Returns the answer where the body may not run now.

        Otherwise it records that the body is about to run.
        """
        holder, lapses = turn.holder, turn.delivery.lapses
        if lapses < _LOOKED_AT:
            return None
        match last_began(records):
            case {"lapses": int(lapses_then), "crashes": int(crashes)}:
                crashes += lapses > lapses_then and not self._outage.is_recent
            case _:
                crashes = 0
        if crashes >= self._worker.crashes:
            how = (
                f"each of the last {crashes} times that the body ran, its process ended or was "
                "blocked for longer than a lease"
            )
            return Fail(f"{how}, and nothing was recorded: the body kills its process", None)
        if crashes:
            alone = self._worker.lease / 3 * 4 ** min(crashes - 1, _MOST_FACTORS)
            if (left := self._began + alone.total_seconds() - self._worker.monotonic()) > 0:
                why = (
                    "its last process ended while it ran: it waits until this one has lived for a "
                    "while without it"
                )
                return HandBack(why, timedelta(seconds=left))
            if self._running is not None:
                why = (
                    "its last process ended while it ran, and so did that of another workflow, "
                    "which runs first"
                )
                return HandBack(why, SOON)
            self._running = holder
        await self._worker.durable.checkpointer.record(
            holder, f"{BEGAN}{holder.token}", {"lapses": lapses, "crashes": crashes}
        )
        return None

    def ended(self, holder: Pass) -> None:
        """The pass is over, and the process is alive: the next suspect may run."""
        if self._running == holder:
            self._running = None
