"""Run with the code of a release: leaves a repeated wait, the attempt of a lost worker, the stack
of a hang, an `on_failure` ahead of a backlog, and schedules of Django's settings.

    python -m conformance.compatibility.incidents COMMAND LAYOUT URL

work      runs them into these states, and is killed
report    prints what the release reads from the store

The fixtures hold their histories: leave the calls of the workflows as they are.
"""

from __future__ import annotations

import asyncio
import importlib
from collections.abc import Awaitable, Callable
from datetime import timedelta
from typing import Never

from conformance.compatibility.jobs import client_of
from conformance.compatibility.layouts import Layout
from conformance.compatibility.repeated_waits import dunning
from conformance.compatibility.writing import die, run_command, until_waiting
from durable_core import Durable, Failed, Retry
from durable_flow.blocking import BlockingClient
from durable_flow.runtime import Run, Worker, signal, start
from durable_flow.runtime.events import Event, GaveUp
from durable_flow.schedule import pause

REPEATED = "dunning/repeated"  # its second wait has got the signal
TO_REPEAT = "dunning/to-repeat"  # its first wait has timed out
LOST = "export/lost"
HUNG = "fetch/hung"
BROKEN = "broken"  # the backlog grows while this job runs, and then the job fails
BACKLOG = ["first", "second", "third"]
SCHEDULES = ["kept", "paused", "switched-off"]

_LEASE = timedelta(seconds=3)
_MOMENT = timedelta(seconds=0.2)


class Incidents:
    """The workflows and jobs, for the release that writes a fixture (`old`) or its reader.

    Attributes:
        ran: The steps, jobs and handlers that have run, in order.
    """

    def __init__(self, client: BlockingClient, *, old: bool) -> None:
        self.ran: list[str] = []

        async def note(name: str) -> None:
            self.ran.append(name)

        async def export(run: Run[Never]) -> str:
            await run.step("write", note, "write")
            return await run.awaiting("go", str)

        async def read_from_silent_server() -> str:
            if old:
                await asyncio.Event().wait()
            return "answered"

        async def fetch(run: Run[Never]) -> str:
            timeout = _MOMENT if old else None
            once = Retry(attempts=1)
            return await run.step("read", read_from_silent_server, timeout=timeout, retry=once)

        async def report_failure(failed: Failed, file: str) -> None:
            await note(f"on_failure of {file}")

        @client.job(name="convert", on_failure=report_failure)
        async def convert(file: str) -> None:
            await note(file)
            if file == BROKEN:
                await asyncio.sleep(2)  # so that the places in the queue are well apart
                for other in BACKLOG:
                    await convert.options(key=other).adelay(other)
                raise ValueError("it is no document")

        async def periodic(run: Run[Never]) -> None:
            pass

        self.convert = convert
        self.bodies: dict[str, Callable[[Run[Never]], Awaitable[object]]] = {
            "dunning": dunning,
            "export": export,
            "fetch": fetch,
            "convert": convert.workflow,
            **dict.fromkeys(SCHEDULES, periodic),
        }


async def _apply_settings(store: Durable[Never], url: str) -> None:
    """Does what Django's worker does at two deploys, of which the second switches an entry off."""
    entries: dict[str, object] = dict.fromkeys(SCHEDULES, "0 0 1 1 *")
    settings = importlib.import_module("django.conf").settings
    settings.configure(USE_TZ=True, DURABLE={"URL": url, "SCHEDULES": entries})
    apply = importlib.import_module("durable_flow.django._schedules").apply_schedules
    await apply(store, None)
    entries["switched-off"] = {"enabled": False}
    await apply(store, None)
    await pause(store, "paused")


async def work(layout: Layout, url: str) -> None:
    """Runs the workflows into their states, and kills this process."""
    incidents = Incidents(client_of(layout, url), old=True)
    async with layout.open(url, lease=_LEASE) as store:
        await start(store, LOST)
        assert await store.begin(_LEASE, _LEASE)  # as a worker that is killed then
        await start(store, HUNG)
        for workflow in REPEATED, TO_REPEAT:
            await start(store, workflow, 0)
        await _apply_settings(store, url)
        async with Worker(store, name="old worker").running(incidents.bodies):
            for workflow in LOST, HUNG, REPEATED, TO_REPEAT:
                await until_waiting(store, workflow)
        for key in "card", "go":
            await signal(store, REPEATED, key, True)
        await Worker(store, name="old worker").settle(incidents.bodies)
        await incidents.convert.options(key=BROKEN).adelay(BROKEN)
        worker = Worker(store, name="old worker", limit=1, observer=_die_at_failure)
        await worker.settle(incidents.bodies)


def _die_at_failure(event: Event) -> None:
    if isinstance(event, GaveUp):
        die()


if __name__ == "__main__":
    run_command(work, None)
