"""The page of schedules."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import TYPE_CHECKING

from durable_console._service.status.remarks import Remarks
from durable_console._service.summaries.schedules import ScheduleReport, describe_backfill
from durable_console._service.text.formatting import count

if TYPE_CHECKING:
    from durable_flow.schedule import BackfillCount


class BackfillQuestion:
    """A backfill that has been counted, and waits for its confirmation."""

    def __init__(self, name: str, since: datetime, until: datetime, size: BackfillCount) -> None:
        self.name = name
        self.period = {"since": since.isoformat(), "until": until.isoformat()}
        self.runs = describe_backfill(size)
        self.starts_runs = size.is_capped or size.runs > size.existing
        self.leaves_out_runs = bool(size.existing)


class ScheduleEntry:
    """One schedule."""

    def __init__(self, report: ScheduleReport, own_queue: str) -> None:
        self.report = report
        self.status = report.trouble or report.status
        self.is_in_trouble = bool(report.trouble) or report.status == "failed"
        self.queue = report.other_queue or own_queue
        self.lacks_last_run = report.last_state in ("", "deleted")
        self.is_changeable = report.status in ("active", "paused")
        self.name_of_runs = report.schedule.name.partition("/")[0]
        self.prefix_of_runs = f"{report.schedule.name}/"


class SchedulesPage:
    """`requested` says what the form that led here has asked for."""

    def __init__(
        self,
        reports: Sequence[ScheduleReport],
        remarks: Remarks,
        requested: str | None,
        own_queue: str,
        question: BackfillQuestion | None = None,
    ) -> None:
        self.entries = [ScheduleEntry(report, own_queue) for report in reports]
        self.remarks = remarks
        self.requested = requested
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
