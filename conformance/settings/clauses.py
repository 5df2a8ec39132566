"""Cuts the contract to the clauses that a setting touches."""

import fnmatch
from collections.abc import Callable

from durable_conformance import Conformance
from durable_conformance._runner.discovery import cases

# A workflow from its start to its end, which has to work under any setting.
BASIC = "DUR-ARRIVE CKP-RECORD-FIRST DUR-FINISH"

# What `SplitDurable` makes out of calls to a checkpointer and a scheduler.
HALVES = (
    "DUR-SPLIT-ORDER DUR-BEGIN-ALL DUR-PAUSE DUR-DELIVER DUR-TURN-FENCED DUR-FAIL DUR-HAND-BACK "
    "DUR-RESULT DUR-DELETE DUR-DESCRIBE"
)


def only(*clauses: str) -> Callable[[type[Conformance]], type[Conformance]]:
    """Leaves a class the cases of `BASIC` and of these clauses, which spaces separate.

    `SCH-*` stands for all clauses that begin with `SCH-`.
    """
    patterns = " ".join([BASIC, *clauses]).split()
    known = {case.clause.id for case in cases()}
    kept = set[str]()
    for pattern in patterns:
        matching = fnmatch.filter(known, pattern)
        assert matching, f"no clause matches {pattern}"
        kept.update(matching)

    def cut(tests: type[Conformance]) -> type[Conformance]:
        for case in cases():
            if case.clause.id not in kept:
                setattr(tests, case.name, None)  # pytest collects only functions
        return tests

    return cut
