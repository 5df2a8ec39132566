"""`on_failure`: a courier's job has one attempt, which fails half of the time."""

import secrets
from collections.abc import Awaitable, Callable, Mapping
from typing import Final, NamedTuple

from conformance.faults.crossings.draws import draw
from durable_core import keys
from durable_flow import BlockingClient, JobFailed, Retry
from durable_flow.runtime import Run

COURIER: Final = "courier"
HANDLER: Final = f"{COURIER}:on_failure"


class Complaint(NamedTuple):
    """A failure for which a handler is due."""

    job: str
    reason: str


def complaint_in(handler: Mapping[str, object]) -> Complaint | None:
    """Returns what a handler with these records was started for."""
    match handler.get(keys.INPUT):
        case {"workflow": str(job), "reason": str(reason)}:
            return Complaint(job, reason)
        case _:
            return None


def courier_job(url: str) -> Callable[[Run[object]], Awaitable[object]]:
    """Returns the job's workflow."""

    async def complain(failed: JobFailed) -> None:
        await draw()

    @BlockingClient(url).job(name=COURIER, retry=Retry(attempts=1), on_failure=complain)
    async def courier() -> str:
        ticket = await draw()
        if secrets.randbelow(2):
            raise LookupError(f"nobody was at home for {ticket}")
        return ticket

    return courier.workflow
