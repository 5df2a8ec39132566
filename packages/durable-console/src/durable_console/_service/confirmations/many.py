"""What to confirm before an action on all runs that match a filter."""

from collections.abc import Sequence

from durable_console._service.actions.bulk import BulkJob
from durable_console._service.confirmations import endings, overrides
from durable_console._service.confirmations.confirmation import Confirmation, Hazard, Subject
from durable_console._service.text.formatting import count
from durable_core import Store


async def of_job(
    store: Store, job: BulkJob, notes: Sequence[str], *, is_complete: bool = False
) -> Confirmation:
    """Describes a job whose `examine` has returned `notes`. See `of_retry` for `is_complete`."""
    if job.action == "retry":
        return await overrides.of_retry(store, job, notes, is_complete=is_complete)
    what = job.scope + endings.giving_up_of(job.give_up)
    if job.children == "delete":
        what += endings.with_descendants(len(job.unselected))
    hazards: Sequence[Hazard] = endings.ENDS_WORK
    if job.action == "delete":
        hazards = endings.hazards_of_deleting(job.workflows, job.owed)
    return Confirmation(
        verb=job.action,
        what=what,
        label=f"{job.action.capitalize()} {count(len(job.workflows), job.noun)}",
        hazards=hazards,
        effect=f"{_effect_of_ending(job)} {endings.describe_owed(job.owed)}".strip(),
        subjects=[Subject(one.workflow) for one in job.workflows],
        notes=notes,
        decisive=(job.digest, job.give_up, job.children),
    )


def _effect_of_ending(job: BulkJob) -> str:
    if any(one.workflow in job.roles for one in job.workflows):
        return ""  # the notes say what it does to entities
    if job.action == "delete":
        return "Each stops immediately, without cleanup, and loses its records."
    if job.noun == "job":
        return "Each is stopped, and is not retried."
    return "Each runs its cleanup and ends, and so do its children."
