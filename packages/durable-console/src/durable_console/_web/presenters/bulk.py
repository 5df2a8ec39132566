"""The preview of a bulk action, and its progress."""

import secrets
from collections.abc import Mapping, Sequence, Set
from dataclasses import dataclass, field, replace
from datetime import datetime

from durable_console._service.actions.bulk import BulkJob
from durable_console._service.confirmations.confirmation import Confirmation
from durable_console._web.presenters.confirmation import MOST_SUBJECTS
from durable_console._web.presenters.shortlist import Shortlist
from durable_core.contract import Listed

_MOST_LISTED = 50  # the most left out, or forced, runs that are listed


class BulkPage:
    """Asks whether to apply an action to all that match the filter `fields`.

    `job` lacks those of `matching` that a plain retry leaves out.
    """

    def __init__(
        self,
        job: BulkJob,
        matching: Sequence[Listed],
        change: Confirmation,
        digest: str,
        fields: Mapping[str, str],
    ) -> None:
        self.job = job
        self.change = change
        self.digest = digest
        self.fields = fields
        self.scope = replace(job, workflows=matching).scope
        self.workflows = Shortlist(matching, MOST_SUBJECTS)
        self.descendants = len(job.unselected)
        self.first_descendant = next(iter(job.unselected), "")
        self.safe = len(job.workflows)
        self.with_caution = len(job.left_out)


@dataclass(frozen=True, slots=True)
class JobEntry:
    """A bulk action that runs, or has ended.

    Attributes:
        cause: The name and the reason, if it retries a cause of the page Failed.
        later: The ids of the runs that had failed of that cause since the page counted them.
    """

    job: BulkJob
    began: datetime
    cause: tuple[str, str] | None = None
    later: Set[str] = frozenset()
    id: str = field(default_factory=lambda: secrets.token_hex(6))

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
        """The first runs that it has not retried, each with its reason."""
        return Shortlist(list(self.job.left_out.items()), _MOST_LISTED)

    @property
    def forced(self) -> Shortlist[str]:
        """The first runs that it retries in spite of a caution."""
        return Shortlist(self.job.forced, _MOST_LISTED)

    def about_those_in(self, failed: Set[str]) -> JobEntry:
        """Returns a copy whose notes cover only the runs with these ids."""
        job = self.job
        is_futile = job.survey is not None and not failed.isdisjoint(job.survey.futile)
        job = replace(
            job,
            left_out={one: why for one, why in job.left_out.items() if one in failed},
            futile=job.futile if is_futile else 0,
            first_advice=job.first_advice if is_futile else "",
        )
        return replace(self, job=job, later=self.later & failed)
