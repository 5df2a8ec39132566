"""Jobs that snooze until an export is ready, in each of the workers' queues."""

import secrets
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

import durable_flow
from conformance.faults.workload import FULL_CARD, NAP
from durable_core import Failed, Finished
from durable_flow.runtime import Run
from examples.payments.bank import Bank, Unavailable

QUEUES: Final = "default", "mail", "reports"


@dataclass(slots=True)
class Export:
    """What the operator knows of a job."""

    workflow: str
    queue: str
    ended: Finished[object] | Failed | None = None

    @property
    def reference(self) -> str:
        """What the gateway calls the job's fee, if the job has run in its own queue."""
        return f"{self.workflow} in {self.queue}"


def export_job(url: str, bank: Bank) -> Callable[[Run[object]], Awaitable[object]]:
    """Returns the job's workflow. It has one attempt, so it fails if a snooze ever counts."""

    @durable_flow.BlockingClient(url).job(name="export")
    async def export(workflow: str) -> str:
        queue: str = getattr(durable_flow.current_store().scheduler, "queue")  # noqa: B009 - not in the contract
        reference = Export(workflow, queue).reference
        is_ready = secrets.randbelow(4) == 0
        if is_ready:
            with suppress(Unavailable):
                return await bank.charge(reference, reference, FULL_CARD, 1)
        raise durable_flow.Snooze(NAP)

    return export.workflow
