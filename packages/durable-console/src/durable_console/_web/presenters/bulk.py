"""The preview of a bulk action, and its progress."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from durable_console._service.actions.bulk import BulkJob
from durable_console._service.recovery.surveys import Survey
from durable_console._web.presenters.shortlist import Shortlist
from durable_core.contract import Listed

_MOST_PREVIEWED = 20
_MOST_LEFT_OUT = 50
_MOST_FORCED = 10


def left_out_of_retry(reasons: Mapping[str, str]) -> Shortlist[tuple[str, str]]:
    """Returns the first runs that a safe retry has left out, each with its reason."""
    return Shortlist(list(reasons.items()), _MOST_LEFT_OUT)


def with_caution(survey: Survey, runs: Sequence[Listed]) -> Shortlist[tuple[str, str]]:
    """Returns the first runs that only a forced retry runs, each with its reason."""
    ids = [one.workflow for one in runs if one.workflow in survey.cautions]
    first = [(workflow, survey.reason(workflow)) for workflow in ids[:_MOST_FORCED]]
    return Shortlist(first, _MOST_FORCED, total=len(ids))


class BulkPage:
    """Asks whether to apply an action to all that match the filter `fields`."""

    def __init__(
        self, job: BulkJob, digest: str, notes: Sequence[str], fields: Mapping[str, str]
    ) -> None:
        self.job = job
        self.digest = digest
        self.notes = notes
        self.fields = fields
        self.workflows = Shortlist(job.workflows, _MOST_PREVIEWED)
        self.is_destructive = job.action == "delete"
        self.descendants = len(job.unselected)
        self.safe = len(job.survey.safe(job.workflows)) if job.survey else 0
        self.with_caution = len(job.workflows) - self.safe
        self.forced = with_caution(job.survey or Survey(), job.workflows)

    @property
    def effect(self) -> str:
        """What the action does to each run."""
        is_job = self.job.noun == "job"
        if self.job.action == "retry":
            if is_job:
                return "Each runs again, with all its attempts."
            return "A workflow resumes where it stopped, and a job runs again."
        if any(one.workflow in self.job.roles for one in self.job.workflows):
            return "This cannot be undone."  # the notes say what it does to entities
        if self.job.action == "delete":
            effect = "Each stops immediately, without cleanup, and loses its records."
        elif is_job:
            effect = "Each is stopped, and is not retried."
        else:
            effect = "Each runs its cleanup and ends, and so do its children."
        return f"{effect} This cannot be undone."


class JobEntry:
    """A bulk action that runs, or has ended."""

    def __init__(self, job: BulkJob) -> None:
        self.job = job

    @property
    def status(self) -> str:
        """Whether it runs, or how it has ended."""
        if self.job.is_running:
            return "Running"
        return "Stopped" if self.job.error else "Done"

    @property
    def processed(self) -> int:
        """How many runs it has changed or skipped."""
        return self.job.done + self.job.skipped

    @property
    def is_checking(self) -> bool:
        """Whether a retry is still looking for cautions."""
        return self.job.action == "retry" and self.job.is_running and not self.job.survey

    @property
    def left_out(self) -> Shortlist[tuple[str, str]]:
        """The runs that it has not retried."""
        return left_out_of_retry(self.job.left_out)
