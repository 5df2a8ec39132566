"""Which case of the suite catches which mutant, so that a test need not try the others.

After adding or renaming a case or a mutant, run this in `tests/support` to complete `catches.toml`:

    python -m mutants.catches
"""

import json
import tomllib
from pathlib import Path

from durable_conformance._runner.discovery import cases
from durable_conformance._runner.engine import Result, Session
from durable_conformance._support.case import Case
from mutants.registry import Mutant
from mutants.tables import MUTANTS

TABLE = Path(__file__).with_suffix(".toml")
HEADING = "# Each case, and mutants of its clause that it catches. `catches.py` writes this file.\n"

type Catch = tuple[Case, Mutant]


def recorded() -> list[Catch]:
    """Returns the pairs of the table whose case and mutant still exist."""
    table = tomllib.loads(TABLE.read_text("utf-8"))
    mutants = {(mutant.clause.id, mutant.text): mutant for mutant in MUTANTS}
    return [
        (case, mutants[case.clause.id, text])
        for case in cases()
        for text in table.get(case.name, [])
        if (case.clause.id, text) in mutants
    ]


def run(case: Case, mutant: Mutant) -> Result:
    """Runs a case on the store that the mutant makes."""
    with mutant.applied() as harness, Session(harness()) as session:
        return session.run(case)


def uncaught_mutants(catches: list[Catch]) -> list[Mutant]:
    """Returns the mutants that none of these pairs has."""
    caught = {str(mutant) for _, mutant in catches}
    return [mutant for mutant in MUTANTS if str(mutant) not in caught]


def idle_cases(catches: list[Catch]) -> list[Case]:
    """Returns the cases that none of these pairs has."""
    catching = {case.name for case, _ in catches}
    return [case for case in cases() if case.name not in catching]


def _first_catch(candidates: list[Catch]) -> list[Catch]:
    return next(([pair] for pair in candidates if run(*pair).verdict == "broken"), [])


def write(catches: list[Catch]) -> None:
    """Replaces the table."""
    lines = [HEADING]
    for case in cases():
        texts = sorted(mutant.text for one, mutant in catches if one is case)
        lines += [f"{case.name} = [", *(f"    {json.dumps(text)}," for text in texts), "]"]
    TABLE.write_text("\n".join(lines) + "\n", "utf-8")


def main() -> None:
    """Searches a pair for each mutant and each case that has none, and names those that remain."""
    catches = recorded()
    for mutant in uncaught_mutants(catches):
        catches += _first_catch([(case, mutant) for case in mutant.cases()])
    for case in idle_cases(catches):
        catches += _first_catch([(case, one) for one in MUTANTS if one.clause == case.clause])
    write(catches)
    for mutant in uncaught_mutants(catches):
        print(f"no case catches {mutant}")
    for case in idle_cases(catches):
        print(f"{case.name} catches no mutant")


if __name__ == "__main__":
    main()
