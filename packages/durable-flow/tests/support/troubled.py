"""Runs the worker command on `troubled_jobs`, or on another module beside it."""

import sys
from datetime import timedelta
from pathlib import Path

from supervised import PATIENCE, supervised

from durable_conformance.servers._server import wait_until

# The command, with short delays.
_HASTY = """
import signal, sys
from datetime import timedelta
from durable_core import Retry
from durable_flow.runtime.worker._shutdown import os_signals as _os_signals
from durable_flow.runtime.worker._shutdown import running as _running
from durable_flow import worker
from durable_flow.runtime.worker._processes import recycling, supervisor

signal.signal(signal.SIGHUP, signal.SIG_DFL)  # the tests may run under `nohup`
supervisor._BACKOFF = Retry(first=timedelta(seconds=0.01), most=timedelta(seconds=0.1))
supervisor._TIME_TO_EXIT = {time_to_exit}
supervisor._MAX_RETIRED = {max_retired}
recycling._PATIENCE = {patience}
_os_signals._SAME_REQUEST = 600
_running._STOPPING = 0.1
sys.exit(worker.main())
"""


class Project:
    def __init__(self, folder, client, url, module="troubled_jobs"):
        self.folder, self.client, self.url, self.module = folder, client, url, module

    def worker(self, options, *, time_to_exit=10, max_retired=4, patience=600):
        program = _HASTY.format(
            time_to_exit=time_to_exit, max_retired=max_retired, patience=patience
        )
        (self.folder / "hasty.py").write_text(program)
        command = [sys.executable, "hasty.py", self.module, *options.split()]
        modules = str(Path(__file__).parent)
        return supervised(self.folder, command, DURABLE_URL=self.url, PYTHONPATH=modules)

    def enqueue(self, job, *names):
        for name in names:
            self.client.start(f"{job}/{name}", {"name": name})

    def outcome(self, workflow):
        outcome = self.client.result(workflow, wait=timedelta(seconds=PATIENCE))
        assert outcome is not None, self.client.status(workflow)
        return outcome

    @property
    def runs(self):
        """The name, the pid and `DURABLE_PROCESS` of each run."""
        file = self.folder / "runs"
        lines = file.read_text().splitlines() if file.exists() else []
        return [(name, int(pid), number) for name, pid, number in map(str.split, lines)]

    def pids(self, name):
        return [pid for ran, pid, _ in self.runs if ran == name]

    def wait_for_run(self, name, times=1):
        """Returns the pid of that run."""
        wait_until(lambda: len(self.pids(name)) >= times, f"{name} has begun", PATIENCE)
        return self.pids(name)[times - 1]

    def release(self):
        (self.folder / "go").touch()

    def wait_for_file(self, name):
        wait_until((self.folder / name).exists, f"{name} exists", PATIENCE)
