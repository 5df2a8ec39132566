"""Runs a search on a wrong engine."""

import subprocess
import sys
from pathlib import Path

import revival_mutants

import replacing

# The operator explorer has to find the mutants of these clauses, and the stories all others.
OPERATOR_CLAUSES = {
    "RUN-CANCEL-FAMILY",
    "RUN-CANCEL-REVIVED",
    "RUN-CHILD-FAILED-AGAIN",
    "RUN-REVIVED-CANCEL",
    "RUN-REVIVED-CRASH",
    "RUN-REVIVED-GIVE-UP",
}

# A mutant lasts as long as its process.
_PROGRAM = """
import sys
sys.path += {folders!r}
from conformance.scenarios.{package}.__main__ import main
from revival_mutants import MUTANTS
MUTANTS[{index}].apply()
sys.exit(main())
"""


def find_mutant(mutant, package: str, *arguments: str) -> str:
    """Checks that the command of a package finds a fault, and returns its report."""
    folders = [str(Path(module.__file__).parent) for module in (revival_mutants, replacing)]
    index = revival_mutants.MUTANTS.index(mutant)
    program = _PROGRAM.format(folders=folders, package=package, index=index)
    search = subprocess.run(
        [sys.executable, "-c", program, *arguments],
        cwd=Path(__file__).parents[3],
        capture_output=True,
        text=True,
    )
    assert "Traceback" not in search.stderr, search.stderr
    assert search.returncode == 1, search.stdout
    return search.stdout
