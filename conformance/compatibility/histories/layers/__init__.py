"""Ordinary programs that follow the manual of 0.14. Each module lists its `SCRIPTS`.

The recorded histories name their steps, classes and functions: add programs, and change none.
"""

import importlib
from collections.abc import Sequence

from conformance.compatibility.histories import random_programs
from conformance.compatibility.histories.script import Script

RANDOM = "random"
LAYERS = (
    *(
        "basics",
        "cleanups",
        "deploys",
        "messages",
        "timers",
        "holds",
        "checkpoints",
        "lost_attempts",
    ),
    *("groups", "children", "jobs", "schedules", "entities", "sagas", "agents", RANDOM),
)


def scripts_of(layer: str, seeds: Sequence[int] = ()) -> dict[str, Script]:
    """Returns a layer's scripts by name. `seeds` replace those of the recorded random programs."""
    if layer == RANDOM:
        scripts = [random_programs.script_of(seed) for seed in seeds or random_programs.SEEDS]
    else:
        scripts = importlib.import_module(f"{__name__}.{layer}").SCRIPTS
    named = {script.name: script for script in scripts}
    assert len(named) == len(scripts), f"two scripts of {layer} have one name"
    return named
