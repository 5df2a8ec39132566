"""Run with the code of a release: leaves jobs with `free_form=True`.

    python -m conformance.compatibility.free_forms COMMAND LAYOUT URL

work      runs a job until it has failed, enqueues another, and is killed
report    prints what the release reads from the store

The fixtures hold their histories: leave the name and the arguments of the job as they are.
"""

from __future__ import annotations

from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from uuid import UUID
from zoneinfo import ZoneInfo

from conformance.compatibility.layouts import Layout
from conformance.compatibility.writing import die, run_command
from durable_flow import BlockingClient
from durable_flow.runtime import Worker

FAILED = "export/failed"
UNSEEN = "export/unseen"

_BERLIN = ZoneInfo("Europe/Berlin")
FORM = {
    "prices": [Decimal("9.90"), Decimal("NaN"), "9.90", 2.0, 10**30, None],
    "moments": [
        datetime(2027, 10, 31, 2, 30, fold=1, tzinfo=_BERLIN),
        datetime(2027, 1, 1, tzinfo=UTC),
        datetime(2027, 1, 1),
    ],
    "times": [time(9, 30), time(9, 30, tzinfo=_BERLIN), timedelta(days=-1, microseconds=1)],
    "by key": {7: UUID(int=7), "7": b"\0tea", date(2027, 1, 1): "new year"},
    "like a stored value": {"$": "Decimal", "value": "1"},
}


class Exports:
    """The job, which returns the `repr` of its argument."""

    def __init__(self, *, is_broken: bool = False) -> None:
        @BlockingClient("memory://").job(name="export", free_form=True)
        async def export(form: object) -> str:
            if is_broken:
                raise OSError("no space")
            return repr(form)

        self.workflow = export.workflow


async def work(layout: Layout, url: str) -> None:
    """Leaves the jobs, and kills this process."""
    export = Exports(is_broken=True).workflow
    async with layout.open(url) as store:
        await export.start(store, FAILED.removeprefix("export/"), {"form": FORM})
        await Worker(store, name="old worker").settle([export])
        await export.start(store, UNSEEN.removeprefix("export/"), {"form": FORM})
        die()


if __name__ == "__main__":
    run_command(work, None)
