"""Prints the names that this code does not have, or has only with a warning.

    python -m conformance.compatibility.lookup FILE

FILE has a JSON list of pairs, each with a module and a name.
"""

import json
import sys
import warnings
from collections.abc import Iterable, Sequence
from pathlib import Path

from django.conf import settings


def problems_with(places: Iterable[Sequence[str]]) -> list[str]:
    """Returns a line for each name whose import fails or warns."""
    problems: list[str] = []
    for module, name in places:
        with warnings.catch_warnings(action="error"):
            try:
                exec(f"from {module} import {name}", {})
            except (ImportError, Warning) as problem:
                problems.append(f"{module}.{name}: {problem}")
    return problems


if __name__ == "__main__":
    settings.configure()
    for line in problems_with(json.loads(Path(sys.argv[1]).read_text())):
        print(line)
