"""Finds the runs that keep their rule under one version of the engine, and break it under another.

A release runs in a process of its own, which imports the release's distributions and these
applications. It reads a pickled question from its standard input, and writes the answer to a file.
"""

import pickle
import subprocess
import sys
import tempfile
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from conformance.scenarios.applications.sweep import Break, Sweep, application_named
from conformance.scenarios.applications.timed_sweep import TimedSweep

_ROOT = Path(__file__).parents[3]
# A release is asked in `virtual_time` of its own, because that patches private names of the engine.
_ANSWER = """
import importlib.util, pickle, sys
name, (virtual_time, answer) = "conformance.scenarios.programs.virtual_time", sys.argv[1:]
spec = importlib.util.spec_from_file_location(name, virtual_time)
sys.modules[name] = importlib.util.module_from_spec(spec)
spec.loader.exec_module(sys.modules[name])
function, arguments = pickle.load(sys.stdin.buffer)
with open(answer, "wb") as file:
    pickle.dump(function(*arguments), file)
"""


@dataclass(frozen=True)
class Released:
    """The files of a release, and the environment of a process that imports its distributions."""

    tree: Path
    environment: Mapping[str, str]

    def call[T](self, function: Callable[..., T], *arguments: object) -> T:
        """Returns what a function of this module returns under the release."""
        virtual_time = self.tree / "conformance/scenarios/programs/virtual_time.py"
        with tempfile.TemporaryDirectory() as folder:
            answer = Path(folder, "answer")
            subprocess.run(
                [sys.executable, "-c", _ANSWER, virtual_time, answer],
                input=pickle.dumps((function, arguments)),
                cwd=_ROOT,
                env=self.environment,
                check=True,
            )
            return pickle.loads(answer.read_bytes())


def find_breaks(names: Sequence[str], pairs: int) -> list[Break]:
    """Returns the runs that break a rule. Each single fault strikes with and without the cache."""
    breaks = []
    for application in map(application_named, names):
        for half in 0, 1:
            breaks += Sweep(application, pairs, half).run().breaks
    return breaks


def find_timed_breaks(names: Sequence[str], timings: int | None) -> list[Break]:
    """Returns the runs that break a rule when steps take time."""
    sweeps = (TimedSweep(application_named(name), timings).run() for name in names)
    return [one for sweep in sweeps for one in sweep.breaks]


def find_kept(breaks: Sequence[Break]) -> list[Break]:
    """Repeats runs, and returns those in which the same faults strike and the rule is kept."""
    kept = []
    for one in breaks:
        sweep = Sweep(application_named(one.application), 0)
        world = sweep.try_faults(one.setting, one.faults, one.has_cache)
        if not sweep.breaks and world.struck == len(one.faults):
            kept.append(one)
    return kept
