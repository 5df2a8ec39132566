"""The command that the supervisor runs, and how many times."""

import json
import math
import os
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from durable_core.errors import Misconfigured

_MAX_PROCESSES = 256
_CPU_QUOTA = Path("/sys/fs/cgroup/cpu.max")
# The shortest abbreviation of each flag that argparse accepts.
_SHORTEST = {
    "--processes": "--pro",
    "--max-runs": "--max-r",
    "--max-memory": "--max-m",
    "--kill-after": "--k",
    "--takeover-after": "--t",
}
_CALL = "_DURABLE_CALL"
_CALLER = (
    f"import json, os, sys; sys.path[:], arguments = json.loads(os.environ.pop({_CALL!r})); "
    "from durable_flow.worker import run; run(**arguments)"
)


@dataclass(frozen=True, slots=True, repr=False)  # no repr: both fields may hold a password
class Command:
    """A command line, and the variables that the command needs."""

    line: list[str]
    environment: dict[str, str]


def command_for(arguments: Mapping[str, object], flags: Sequence[str]) -> Command:
    """Returns a command that calls `durable_flow.worker.run` with these arguments.

    `flags` are the flags that ask for a supervisor. A command line with such a flag is repeated, so
    that each process also does what `manage.py` or another script does first. A program that called
    `run` on its own is not run again.
    """
    if any(_is_flag(argument, flag) for argument in sys.argv[1:] for flag in flags):
        return Command(own_command_line(), {})
    # The arguments go into the environment and not the command line, since a URL may have a
    # password.
    call = json.dumps([sys.path, arguments], default=str)
    return Command([sys.executable, "-c", _CALLER], {_CALL: call})


def _is_flag(argument: str, flag: str) -> bool:
    option = argument.partition("=")[0]
    return option.startswith(_SHORTEST[flag]) and flag.startswith(option)


def own_command_line() -> list[str]:
    """Returns the command line that runs this program again."""
    line = [sys.executable, *sys.orig_argv[1:]]
    main = sys.modules["__main__"]
    if main.__spec__ is None and sys.argv[0] in line and hasattr(main, "__file__"):
        line[line.index(sys.argv[0])] = str(main.__file__)  # absolute: the script may call `chdir`
    return line


def count_processes(processes: object) -> int:
    """Returns the number that `--processes` stands for. Raises: `Misconfigured`."""
    if processes == "auto":
        return min(_count_cpus(), _MAX_PROCESSES)
    if type(processes) is not int or not 1 <= processes <= _MAX_PROCESSES:
        raise Misconfigured(
            f"--processes must be between 1 and {_MAX_PROCESSES}, or auto, got {processes!r}"
        )
    return processes


def _count_cpus() -> int:
    """Counts the CPUs that this process may use, which in a container are fewer than the host's."""
    cpus = os.cpu_count() or 1
    if sys.platform == "linux":
        cpus = len(os.sched_getaffinity(0))
    try:
        quota, period = map(int, _CPU_QUOTA.read_text().split())
    except OSError, ValueError:  # there is no such cgroup, or its quota is "max"
        return cpus
    return min(cpus, math.ceil(quota / period))
