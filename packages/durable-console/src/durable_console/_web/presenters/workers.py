"""The page of workers."""

from collections.abc import Sequence
from typing import NamedTuple
from urllib.parse import quote

from markupsafe import Markup

from durable_console._service.fleet.workers import WorkerReport
from durable_console._service.status import activity
from durable_console._service.status.remarks import Remarks
from durable_console._service.text.formatting import grouped
from durable_console._web.presenters.phrases import of_step, worker_name
from durable_console._web.presenters.shortlist import Shortlist
from durable_core.contract import Listed
from durable_flow._timeline.waits import overdue_steps, running_steps

MOST_WORKERS = 100
MOST_RUNNING = 20  # runs that are shown for each worker
_MOST_GONE = 20
_MOST_NAMES = 100


class WorkerEntry:
    """One worker, as the page of workers and the overview show it."""

    def __init__(self, report: WorkerReport) -> None:
        self.report = report
        self.name = worker_name(report.worker)
        self.queue = report.queue or ""
        self.further_queues = len(report.queues[1:])
        self.anchor = f"worker-{quote(report.worker)}-{quote(self.queue)}"
        self.running = Shortlist(report.running, MOST_RUNNING, total=report.in_use)

    @property
    def slots(self) -> str:
        """How many of its slots are in use."""
        in_use, most = grouped(self.report.in_use), self.report.concurrency
        return in_use if most is None else f"{in_use} of {grouped(most)}"

    @property
    def names(self) -> Shortlist[str] | None:
        """The jobs and workflows that it knows, if it reports them."""
        profile = self.report.profile
        if profile is None or not profile.names:
            return None
        return Shortlist([name for name in profile.names if name], _MOST_NAMES)


def present_and_gone(
    reports: Sequence[WorkerReport],
) -> tuple[list[WorkerEntry], list[WorkerEntry]]:
    """Returns the workers that run, and those that have stopped."""
    present = [WorkerEntry(one) for one in reports if one.status != "gone"]
    gone = [WorkerEntry(one) for one in reports if one.status == "gone"]
    return present, gone


class Work(NamedTuple):
    """What the page shows about one run that a worker is executing."""

    in_step: Markup | None
    is_overdue: bool
    is_cancelling: bool
    is_outliving: bool


class WorkersPage:
    """The workers of a `queue`, or all. `has_unplaced` says that some do not report theirs."""

    def __init__(
        self, workers: Sequence[WorkerReport], queue: str, has_unplaced: bool, remarks: Remarks
    ) -> None:
        present, gone = present_and_gone(workers)
        self._remarks = remarks
        self.queue = queue
        self.has_unplaced = has_unplaced
        self.present = Shortlist(present, MOST_WORKERS)
        self.gone = Shortlist(gone, _MOST_GONE)
        self.has_unannounced = any(one.report.concurrency is None for one in present)

    def work_of(self, one: Listed) -> Work:
        """Describes a run that a worker is executing."""
        steps = running_steps(one)
        return Work(
            in_step=of_step("in", steps[0].name) if steps else None,
            is_overdue=bool(overdue_steps(one)),
            is_cancelling=one.workflow in self._remarks.cancelling,
            is_outliving=one.workflow in self._remarks.outliving,
        )

    def advice_for(self, worker: WorkerEntry) -> str:
        """Says what to do if a step of a worker hangs."""
        runs = worker.report.running
        if any(map(overdue_steps, runs)):
            return activity.OVERDUE_ADVICE
        outliving = [one for one in runs if one.workflow in self._remarks.outliving]
        return activity.advice_if_cancelled(outliving[0]) if outliving else ""
