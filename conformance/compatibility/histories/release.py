"""Runs the recorder in a process that has the release's distributions."""

import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path

from conformance.compatibility.histories import corpus
from conformance.compatibility.releases import RELEASES, ROOT, Checkout

RELEASE = RELEASES[corpus.COMMIT]
_DISTRIBUTIONS = ("durable-core", "durable-flow", "durable-conformance", "durable-ai")

# It takes the release's own `virtual_time`, because that patches private names of the engine.
_RECORD = """
import importlib.util, sys
name, (file, *arguments) = "conformance.scenarios.programs.virtual_time", sys.argv[1:]
spec = importlib.util.spec_from_file_location(name, file)
sys.modules[name] = importlib.util.module_from_spec(spec)
spec.loader.exec_module(sys.modules[name])
from conformance.compatibility.histories import recorder
recorder.write_layer(*arguments)
"""


def record(checkout: Checkout, folder: Path, layer: str, seeds: Iterable[int] = ()) -> None:
    """Writes the file of a layer into a folder."""
    virtual_time = checkout.tree / "conformance/scenarios/programs/virtual_time.py"
    subprocess.run(
        [sys.executable, "-c", _RECORD, virtual_time, folder, layer, *map(str, seeds)],
        cwd=ROOT,
        env=checkout.environment(*_DISTRIBUTIONS),
        check=True,
    )
