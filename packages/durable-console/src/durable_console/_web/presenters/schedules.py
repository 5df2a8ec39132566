"""The page of schedules."""

from collections.abc import Sequence
from datetime import datetime

from durable_console._service.actions.triggers import why_refused
from durable_console._service.status.remarks import Remarks
from durable_console._service.summaries.schedule_requests import describe_backfill
from durable_console._service.summaries.schedules import ScheduleReport
from durable_console._service.text.formatting import count
lazy from durable_flow.schedule import BackfillCount

_OVERLAPS = {
    "allow": "runs may overlap",
    "skip": "skips the new run",
    "queue": "the new run waits",
    "cancel": "cancels the earlier run",
}


class BackfillQuestion:
    """A backfill that has been counted, and waits for its confirmation."""

    def __init__(self, name: str, since: datetime, until: datetime, size: BackfillCount) -> None:
        self.name = name
        self.period = {"since": since.isoformat(), "until": until.isoformat()}
        self.runs = describe_backfill(size)
        self.starts_runs = size.starts_runs
        self.leaves_out_runs = bool(size.existing)


class ScheduleEntry:
    """One schedule's entry on the page."""

    def __init__(self, report: ScheduleReport, own_queue: str) -> None:
        self.report = report
        self.status = report.trouble or report.status
        self.is_in_trouble = bool(report.trouble) or report.status == "failed"
        self.overlap = _OVERLAPS.get(report.schedule.overlap, "")
        self.queue = report.other_queue or own_queue
        self.lacks_last_run = report.last_state in ("", "deleted")
        self.is_changeable = report.status in ("active", "paused")
        self.why_no_trigger = why_refused(report.schedule, report.unended_run)
        self.name_of_runs = report.schedule.name.partition("/")[0]
        self.prefix_of_runs = f"{report.schedule.name}/"


class SchedulesPage:
    """All schedules, and perhaps a question about a backfill."""

    def __init__(
        self,
        reports: Sequence[ScheduleReport],
        remarks: Remarks,
        own_queue: str,
        question: BackfillQuestion | None = None,
    ) -> None:
        self.entries = [ScheduleEntry(report, own_queue) for report in reports]
        self.remarks = remarks
        self.question = question

    def asks_about(self, name: str) -> bool:
        """Returns whether the question is about a backfill of this schedule."""
        return self.question is not None and self.question.name == name

    @property
    def alarm(self) -> str:
        """The most urgent trouble, or "" if there is none."""
        if missed := sum(one.report.is_overdue for one in self.entries):
            return f"{count(missed, 'schedule is', 'schedules are')} overdue"
        if skipping := sum(one.report.keeps_skipping for one in self.entries):
            return f"{count(skipping, 'schedule keeps', 'schedules keep')} skipping runs"
        return ""
