"""How soon steps begin again after a kill: `python -m conformance.benchmarks.takeover STORE`.

`durable worker --processes 2 --takeover-after` runs steps that hang, and one of its processes is
killed. The figure is the time from the end of that duration until the last lost step has begun.
"""

import argparse
import asyncio
import os
import signal
import statistics
import tempfile
import time
from pathlib import Path

import durable_core
from conformance.benchmarks.datastores import datastore
from conformance.benchmarks.processes import PATIENCE, command_with
from durable_core import Finished
from durable_flow import workflow
from durable_flow.runtime import Run

_DURATION = 1  # seconds


def is_first_run(note: Path) -> bool:
    """Notes the process of the first run, in a link, which appears with its contents."""
    if note.is_symlink():
        return False
    note.symlink_to(str(os.getpid()))
    return True


def read_pids(folder: str) -> dict[str, int]:
    return {note.name: int(note.readlink().name) for note in Path(folder).iterdir()}


async def hang_once(note: str) -> float:
    if is_first_run(Path(note)):
        await asyncio.Event().wait()
    return time.monotonic()


@workflow
async def export(run: Run, note: str) -> float:
    return await run.step("write", hang_once, note)


async def measure(url: str, folder: str, count: int) -> tuple[int, float]:
    """Returns how many steps were lost, and the seconds by which the last one was late."""
    async with durable_core.open(url) as store, asyncio.timeout(PATIENCE.total_seconds()):
        for number in range(count):
            await export.start(store, number, f"{folder}/{number}")
        while len(pids := read_pids(folder)) < count:  # noqa: ASYNC110
            await asyncio.sleep(0.05)
        busiest = statistics.mode(pids.values())
        os.kill(busiest, signal.SIGKILL)
        due = time.monotonic() + _DURATION
        delays: list[float] = []
        for key in (key for key, pid in pids.items() if pid == busiest):
            outcome = await export.result(store, key, wait=PATIENCE)
            if not isinstance(outcome, Finished):
                raise RuntimeError(f"{export.id(key)} has not finished: {outcome}")
            delays.append(outcome.value - due)
    return len(delays), max(delays)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("store", choices=("postgres", "redis"))
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--workflows", type=int, default=40, help="in each round; at most 50")
    arguments = parser.parse_args()
    options = ["conformance.benchmarks.takeover", f"--takeover-after={_DURATION}", "--grace=0.1"]
    for _ in range(arguments.rounds):
        with (
            datastore(arguments.store) as url,
            tempfile.TemporaryDirectory() as folder,
            command_with(url, 2, *options),
        ):
            lost, late = asyncio.run(measure(url, folder, arguments.workflows))
        print(f"the last of {lost} lost steps began {late:.2f} s after the duration")


if __name__ == "__main__":
    main()
