"""Runs a command with a time limit, and shows where each of its processes was when that expired."""

import os
import signal
import subprocess
import tempfile
import time
from collections.abc import Generator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

_WATCHED = Path(__file__).with_name("watched")
_ANSWER = 10  # seconds that a process gets to write its stacks


class Watched:
    """A command whose Python processes write their stacks on request."""

    def __init__(self, process: subprocess.Popen[bytes], output: Path, stacks: Path) -> None:
        self._process, self._output, self._stacks = process, output, stacks

    def finish(self, seconds: float) -> tuple[int | None, str]:
        """Returns the exit status and the output, or else `None` and the output with the stacks."""
        try:
            return self._process.wait(seconds), self._output.read_text()
        except subprocess.TimeoutExpired:
            stacks = [
                f"\nProcess {pid}: {description}\n{self._stacks_of(pid)}"
                for pid, description in _family(self._process.pid).items()
            ]
            stalled = f"\nThe command has not ended within {seconds} s.\n"
            return None, "".join([self._output.read_text(), stalled, *stacks])

    def _stacks_of(self, pid: int) -> str:
        """A server ignores the signal, as does a Python in isolated mode."""
        self._stacks.write_text("")
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGURG)
        give_up_at = time.monotonic() + _ANSWER
        while "Tasks of" not in self._stacks.read_text() and time.monotonic() < give_up_at:
            time.sleep(0.05)
        return self._stacks.read_text()


@contextmanager
def watched(
    command: Sequence[str | Path], folder: Path, environment: Mapping[str, str]
) -> Generator[Watched]:
    """Starts a command, and kills its process group at the end. Test servers end by themselves."""
    with tempfile.TemporaryDirectory() as room:
        output, stacks = Path(room, "output"), Path(room, "stacks")
        stacks.touch()
        path = os.pathsep.join(filter(None, [str(_WATCHED), environment.get("PYTHONPATH")]))
        variables = {**environment, "PYTHONPATH": path, "DURABLE_TEST_STACKS": str(stacks)}
        with output.open("w") as file:  # a pipe would stay open for as long as any orphan lives
            process = subprocess.Popen(
                command, cwd=folder, env=variables, stdout=file, stderr=file, start_new_session=True
            )
        try:
            yield Watched(process, output, stacks)
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()


def _family(root: int) -> dict[int, str]:
    """Returns the state and the command line of a process and of each descendant."""
    listing = subprocess.check_output(
        ["ps", "-A", "-ww", "-o", "pid=,ppid=,stat=,args="], text=True
    )
    rows = [line.split(maxsplit=2) for line in listing.splitlines()]
    family = [root]
    for elder in family:
        family += [int(pid) for pid, parent, _ in rows if int(parent) == elder]
    return {int(pid): description for pid, _, description in rows if int(pid) in family}
