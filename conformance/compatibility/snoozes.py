"""Run with the code of a release: leaves jobs that snooze, or have given that up.

    python -m conformance.compatibility.snoozes COMMAND LAYOUT URL

work      runs the jobs into these states, and is killed
report    prints what the release reads from the store

The fixtures hold their histories: leave the name and the arguments of the job as they are.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from datetime import timedelta
from typing import cast

from conformance.compatibility.layouts import Layout
from conformance.compatibility.writing import die, run_command
from durable_console._service.actions.operations import retry
from durable_core import GiveUp, Retry, Store
from durable_flow import BlockingClient, Snooze, current_job
from durable_flow.runtime import Worker, status

OVERDUE = "poll/overdue"
DISTANT = "poll/distant"  # snoozes for decades, as do the next three
IMPATIENT = "poll/impatient"
SECOND_ATTEMPT = "poll/second-attempt"  # its first attempt has failed
ENDED = "poll/ended"  # `durable retry` has ended the snooze, and no worker has seen that
GIVEN_UP = "poll/given-up"  # has raised `GiveUp` after a snooze

DECADES = timedelta(days=365 * 30)
_SOON = timedelta(seconds=5)


class Polls:
    """The job.

    Attributes:
        attempts: The number of the attempt in each call, by workflow.
        errors: What the job raises, by workflow.
    """

    def __init__(self) -> None:
        self.attempts: dict[str, list[int]] = defaultdict(list)
        self.errors: dict[str, Exception] = {}

        @BlockingClient("memory://").job(name="poll", retry=Retry())
        async def poll(caller: str) -> str:
            job = current_job()
            assert job is not None
            self.attempts[caller].append(job.attempt)
            if caller == SECOND_ATTEMPT and job.attempt == 1:
                raise ConnectionError("the service is unavailable")
            if error := self.errors.get(caller):
                raise error
            return "ready"

        self.workflow = poll.workflow


async def run_now(store: Store, workflow: str) -> None:
    """Ends a snooze, as `durable retry` does."""
    listed = await status(store, workflow)
    assert listed is not None
    await retry(store, listed)


async def work(layout: Layout, url: str) -> None:
    """Runs the jobs into their states, and kills this process."""
    polls = Polls()
    for one in DISTANT, IMPATIENT, SECOND_ATTEMPT, ENDED, GIVEN_UP:
        polls.errors[one] = Snooze(DECADES)
    polls.errors[OVERDUE] = Snooze(_SOON)

    async with layout.open(url) as opened:
        store = cast("Store", opened)  # each layout with a URL has a catalog
        for one in polls.errors:
            await polls.workflow.start(store, one.removeprefix("poll/"), {"caller": one})
        while polls.attempts[SECOND_ATTEMPT] != [1, 2]:
            await Worker(store, name="old worker").settle([polls.workflow])
            await asyncio.sleep(0.1)

        polls.errors[GIVEN_UP] = GiveUp("the export is gone")
        await run_now(store, GIVEN_UP)
        await Worker(store, name="old worker").settle([polls.workflow])

        await run_now(store, ENDED)
        die()


if __name__ == "__main__":
    run_command(work, None)
