"""A worker command with `--processes`, in a folder, for tests that signal and kill it."""

import os
import re
import signal
import subprocess
import sys
from contextlib import contextmanager, suppress
from pathlib import Path

from durable_conformance.servers._server import wait_until

PATIENCE = 90
# Where it does not matter how a process starts: a fork takes far less time than an import.
FORK = "--preload" if sys.platform == "linux" else ""


def is_alive(pid):
    """A zombie is not: whoever inherits an orphan may take its time to reap it."""
    try:
        os.kill(pid, 0)
        if sys.platform == "linux":
            return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
    except ProcessLookupError, FileNotFoundError:
        return False
    return True


def wait_for_end(pids):
    wait_until(lambda: not any(map(is_alive, pids)), f"{pids} have ended", PATIENCE)


class Supervised:
    def __init__(self, folder, process):
        self.folder, self.process = folder, process

    @property
    def log(self):
        return (self.folder / "log").read_text()

    def wait_for(self, text, times=1):
        def is_logged():
            has_ended = self.process.poll() is not None
            is_there = self.log.count(text) >= times
            assert is_there or not has_ended, f"it has ended without {text!r}"
            return is_there

        wait_until(is_logged, f"{text!r} is logged {times} times", PATIENCE)

    def workers(self, starts):
        """Waits until so many workers have begun, and returns the latest pid for each number."""
        self.wait_for(") is ready", starts)
        found = re.findall(r"worker-(\d+) \(pid (\d+)\) is ready", self.log)
        return {int(number): int(pid) for number, pid in found}

    def wait(self):
        return self.process.wait(PATIENCE)

    def stop(self):
        self.process.terminate()
        return self.wait()


@contextmanager
def supervised(folder, command, **environment):
    """Runs a command in a process group of its own, as a shell does."""
    unset = ("DURABLE_URL", "DURABLE_APP", "DJANGO_SETTINGS_MODULE")
    inherited = {name: value for name, value in os.environ.items() if name not in unset}
    with (
        (folder / "log").open("w") as log,
        subprocess.Popen(
            command,
            cwd=folder,
            env=inherited | environment,
            stdout=log,
            stderr=log,
            process_group=0,
        ) as process,
    ):
        running = Supervised(folder, process)
        try:
            yield running
        finally:
            if process.poll() is None:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
            print(running.log)
