"""What a new process for each job costs: `python -m conformance.benchmarks.fresh_process`.

Each worker runs a backlog of empty jobs, one at a time and each in a new process. Then it runs
with four processes, whose memory is measured. Each worker gets a new Redis. Linux only.

Celery often notices the end of a process only at its next check of the pool, which comes every
five seconds. That would flatter durable, so here Celery checks every 20 ms.
"""

import argparse
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Generator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from importlib.util import find_spec
from pathlib import Path

from conformance.benchmarks.datastores import datastore
from conformance.benchmarks.jobs.cpu import cpu_seconds
from conformance.benchmarks.tables import format_number, format_table

_APPLICATION = """
import gc, os, time

import django
from django.conf import settings

apps = ["admin", "auth", "contenttypes", "messages", "sessions"]
settings.configure(INSTALLED_APPS=[f"django.contrib.{app}" for app in apps], SECRET_KEY="bench")
django.setup()

import fastapi, langgraph.graph, openai, pydantic_ai, sqlalchemy.orm

def mark() -> None:
    with open("marks", "a") as marks:
        print(time.monotonic(), file=marks)
"""
_DURABLE = """
from durable_flow.blocking import BlockingClient

job = BlockingClient(os.environ["DURABLE_URL"]).job(name="mark")(mark)
"""
_CELERY = """
from celery import Celery
from celery.concurrency.asynpool import AsynPool

AsynPool.timers = property(lambda pool: {pool.maintain_pool: 0.02})
app = Celery(broker=os.environ["DURABLE_URL"], backend=os.environ["DURABLE_URL"])
app.conf.task_acks_late = True
job = app.task(name="mark")(mark)
"""
_FREEZE = "gc.collect()\ngc.freeze()\n"
_CLIENT = "import sys, heavy\nfor _ in sys.stdin: heavy.job.delay()"
_PATIENCE = 600.0  # seconds for a backlog
_IDLE = 0.04  # seconds of CPU in `_SETTLING` seconds
_SETTLING = 0.7


@dataclass(frozen=True)
class System:
    """A worker command, with its arguments for a process for each job, and for four processes."""

    name: str
    source: str
    command: str
    recycling: str
    four: str


def _durable(name: str, flags: str) -> System:
    command = f"durable_flow.worker heavy -c 1 {flags}"
    return System(name, _DURABLE, command, "--max-runs 1", "--processes 4")


def _celery(name: str, source: str) -> System:
    command = "celery -A heavy:app worker -l info"
    return System(name, source, command, "-c 1 --max-tasks-per-child 1", "-c 4")


@dataclass(frozen=True)
class Worker:
    """A running worker command, and a client that enqueues a job for each line of its input."""

    process: subprocess.Popen[bytes]
    client: subprocess.Popen[bytes]
    folder: Path

    def run(self, jobs: int) -> list[float]:
        """Returns when each job has begun, once the worker is idle again."""
        done = len(self._read_marks())
        assert self.client.stdin is not None
        self.client.stdin.write(b"\n" * jobs)
        self.client.stdin.flush()
        deadline = time.monotonic() + _PATIENCE
        while len(self._read_marks()) < done + jobs or self._is_busy():
            if self.process.poll() is not None or time.monotonic() > deadline:
                raise RuntimeError(f"the jobs have not run:\n{(self.folder / 'log').read_text()}")
            time.sleep(0.05)
        return self._read_marks()[done:]

    def _read_marks(self) -> list[float]:
        return [float(line) for line in (self.folder / "marks").read_text().split()]

    def _is_busy(self) -> bool:
        before = cpu_seconds(self.process.pid)
        time.sleep(_SETTLING)
        return cpu_seconds(self.process.pid) - before > _IDLE


@contextmanager
def working(system: System, flags: str) -> Generator[Worker]:
    with datastore("redis") as url, tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        (folder / "heavy.py").write_text(_APPLICATION + system.source)
        (folder / "marks").touch()
        env = os.environ | {"DURABLE_URL": url}
        env.pop("PYTHONDONTWRITEBYTECODE", None)  # or each import would compile
        serving = [sys.executable, "-m", *system.command.split(), *flags.split()]
        enqueuing = [sys.executable, "-c", _CLIENT]
        with (
            (folder / "log").open("w") as log,
            subprocess.Popen(serving, cwd=folder, env=env, stdout=log, stderr=log) as process,
            subprocess.Popen(enqueuing, cwd=folder, env=env, stdin=subprocess.PIPE) as client,
        ):
            try:
                worker = Worker(process, client, folder)
                worker.run(1)
                yield worker
            finally:
                process.terminate()


def megabytes_of(pid: int) -> float:
    """Returns the proportional set size of a process and its descendants."""
    total = 0.0
    for folder in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # it has ended since
            if int(folder.name) == pid:
                kibibytes = (folder / "smaps_rollup").read_text().partition("Pss:")[2].split()[0]
                total += int(kibibytes) * 1024 / 1e6
            elif int((folder / "stat").read_text().rpartition(")")[2].split()[1]) == pid:
                total += megabytes_of(int(folder.name))
    return total


def measure(system: System, jobs: int) -> list[str]:
    with working(system, system.recycling) as worker:
        before = cpu_seconds(worker.process.pid)
        marks = worker.run(jobs)
        cpu = (cpu_seconds(worker.process.pid) - before) / jobs
    seconds = (marks[-1] - marks[0]) / (jobs - 1)
    with working(system, system.four) as worker:
        worker.run(10 * jobs)
        megabytes = megabytes_of(worker.process.pid)
    return [system.name, *map(format_number, (seconds * 1000, cpu * 1000, megabytes))]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--jobs", type=int, default=20, help="at least 2")
    jobs = max(parser.parse_args().jobs, 2)
    systems = [_durable("durable", ""), _durable("durable with `--preload`", "--preload")]
    if find_spec("celery"):
        systems.append(_celery("Celery", _CELERY))
        systems.append(_celery("Celery with `gc.freeze()`", _CELERY + _FREEZE))
    header = ["", "a job, ms", "a job, ms of the worker's CPU", "four processes, MB"]
    print(format_table(header, [measure(system, jobs) for system in systems]))


if __name__ == "__main__":
    main()
