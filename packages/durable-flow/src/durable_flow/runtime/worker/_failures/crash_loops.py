"""Applies core's rules for workflows that kill their process. [RUN-WORK-SUSPECT]"""

from collections.abc import Mapping

from durable_core.contract import Turn
from durable_core.engines.crash_loops import CrashLoops
from durable_flow.runtime.worker._endings.decisions import Fail, HandBack
from durable_flow.runtime.worker._loop.outage import Outage
from durable_flow.runtime.worker._settings import WorkerSettings


class CrashLoopDetector(CrashLoops):
    """`CrashLoops`, with the settings and the decisions of flow's worker."""

    def __init__(self, settings: WorkerSettings, outage: Outage, *, settling: bool) -> None:
        super().__init__(
            settings.durable,
            settings.monotonic,
            lambda: outage.is_recent,
            crashes=settings.crashes,
            settling=settling,
        )

    async def admit(self, turn: Turn, records: Mapping[str, object]) -> Fail | HandBack | None:
        """Returns `None` if the workflow may run now, and otherwise the decision."""
        if (refusal := await self.check(turn, records)) is None:
            return None
        if refusal.again_in is None:
            return Fail(refusal.reason, None)
        return HandBack(refusal.reason, refusal.again_in)
