"""The client of one system, which enqueues jobs and starts the system's worker command."""

import asyncio
import importlib
import inspect
import os
import random
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Generator
from contextlib import AsyncExitStack, contextmanager
from pathlib import Path

from conformance.benchmarks.jobs.job import LINE_BYTES, STARTS_VARIABLE

_PATIENCE = 300  # seconds


class Client:
    """`module` has `enqueue`, the `WORKER` command after `python -m`, and perhaps `prepare`.

    `enqueue` is plain or async, like the system's job. `prepare` is async, and takes an exit stack.
    """

    def __init__(self, module: str) -> None:
        self._system = importlib.import_module(f"{__package__}.{module}")
        self._starts = Path(os.environ[STARTS_VARIABLE])
        self._worker: subprocess.Popen[bytes] | None = None
        self._runner = asyncio.Runner()
        self._exits = AsyncExitStack()
        self.enqueued = 0
        if hasattr(self._system, "prepare"):
            self._runner.run(self._system.prepare(self._exits))

    def close(self) -> None:
        with self._runner:
            self._runner.run(self._exits.aclose())

    @property
    def started(self) -> int:
        return self._starts.stat().st_size // LINE_BYTES

    def time_of_start(self, position: int) -> float:
        """Returns when the job began that was the first (0), the second (1) and so on to begin."""
        return float(self._starts.read_bytes().splitlines()[position])

    def enqueue(self, count: int) -> None:
        numbers = range(self.enqueued, self.enqueued + count)
        if inspect.iscoroutinefunction(self._system.enqueue):
            self._runner.run(self._enqueue_async(numbers))
        else:
            for number in numbers:
                self._system.enqueue(number)
        self.enqueued += count

    async def _enqueue_async(self, numbers: range) -> None:
        for number in numbers:
            await self._system.enqueue(number)

    def _sleep(self, seconds: float) -> None:
        """Keeps the event loop running, since a client may notify the worker in the background."""
        self._runner.run(asyncio.sleep(seconds))

    def wait_for_starts(self, count: int) -> None:
        deadline = time.monotonic() + _PATIENCE
        while self.started < count:
            is_alive = self._worker is not None and self._worker.poll() is None
            if not is_alive or time.monotonic() > deadline:
                raise RuntimeError(f"the worker has begun only {self.started} of {count} jobs")
            self._sleep(0.01)

    def run_one_by_one(self, count: int) -> list[float]:
        """Enqueues jobs for an idle worker. Returns the seconds until each of them began."""
        waits = list[float]()
        for _ in range(count):
            self._sleep(random.uniform(0.05, 0.15))  # out of step with any poll
            enqueued_at = time.monotonic()
            self.enqueue(1)
            self.wait_for_starts(self.enqueued)
            waits.append(self.time_of_start(-1) - enqueued_at)
        return waits

    @contextmanager
    def working(self) -> Generator[int]:
        """Runs the worker, and yields its process id. Prints the end of its log on a failure."""
        command = [sys.executable, "-m", *self._system.WORKER]
        with tempfile.NamedTemporaryFile() as log:
            worker = subprocess.Popen(command, stdout=log, stderr=log, start_new_session=True)
            self._worker = worker
            try:
                yield worker.pid
                if Path(log.name).read_bytes().count(b"\n") > self.started / 2:
                    raise RuntimeError("the worker logs a line for each job: lower its verbosity")
            except RuntimeError:
                print(Path(log.name).read_text()[-4000:], file=sys.stderr)
                raise
            finally:
                if worker.poll() is None:
                    os.killpg(worker.pid, signal.SIGKILL)
                worker.wait()
