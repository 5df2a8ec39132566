"""The page of failures, by cause."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from urllib.parse import quote

from markupsafe import Markup

from durable_console._service.reading import queries
from durable_console._service.recovery.surveys import Survey
from durable_console._service.status import attempts
from durable_console._service.status.nouns import Noun
from durable_console._service.text.formatting import grouped
from durable_console._web.presenters.shortlist import Shortlist
from durable_core.contract import Failure, Listed

MOST_CAUSES = 50
_MOST_OF_CAUSE = 50  # the most runs that are listed for one cause


@dataclass(frozen=True)
class FailedPage:
    """The failed runs, grouped by cause. `failures` has the latest failure of each cause, by id."""

    groups: Sequence[queries.Group]
    noun: Noun
    failures: Mapping[str, Failure | None]
    survey: Survey
    may_change: Callable[[Listed], bool]

    @cached_property
    def causes(self) -> Shortlist[Cause]:
        """The causes to show, at most `MOST_CAUSES`."""
        causes = [Cause(group, self) for group in self.groups[:MOST_CAUSES]]
        return Shortlist(causes, MOST_CAUSES, total=len(self.groups))

    @property
    def failed(self) -> int:
        """How many runs have failed."""
        return sum(len(group.workflows) for group in self.groups)

    @property
    def new_causes(self) -> int:
        """How many causes did not occur before the chosen time."""
        return sum(group.is_new for group in self.groups)

    @property
    def causes_in_children(self) -> int:
        """How many of the shown causes are those of children."""
        return sum(1 for cause in self.causes if cause.kinship)


class Cause:
    """The runs of one name that have failed for one reason."""

    def __init__(self, group: queries.Group, page: FailedPage) -> None:
        runs = group.workflows
        survey = self._survey = page.survey.for_retry_of(runs)
        self._page = page
        self.group = group
        self.anchor = quote(f"{group.body}/{group.reason}")
        self.runs = Shortlist(runs, _MOST_OF_CAUSE)
        self.last, self.first = runs[0], runs[-1]
        self.has_several = len(runs) > 1
        self.has_name = bool(group.body) and "/" in self.last.workflow
        self.kinship = survey.kinship(runs)
        self.warnings = survey.counted(runs, page.noun) + survey.deadlines(runs, page.noun)
        self.past_retry = Shortlist(survey.past_retry(runs), 1)
        self.retryable = sum(map(page.may_change, runs))

    @property
    def trace(self) -> str:
        """The traceback of the last failure, if there is one."""
        failure = self._page.failures[self.last.workflow]
        return "" if failure is None else attempts.own_trace(failure.trace)

    @property
    def safe_retry_label(self) -> str:
        """The label of the button that leaves out runs with a caution, or "" if all have one."""
        if self._survey.having("unread", self.group.workflows):
            return "Retry those without a caution"
        safe = self._survey.safe(self.group.workflows)
        return f"Retry {grouped(len(safe))} without a caution" if safe else ""

    @property
    def retry_label(self) -> str:
        """The label of the button that retries all."""
        if self.retryable < self.runs.total:
            return Markup("Retry the {} in this console's queue").format(grouped(self.retryable))
        return f"Retry all {grouped(self.runs.total)}" if self.has_several else "Retry"
