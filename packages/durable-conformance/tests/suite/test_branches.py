"""A case takes each branch of the memory store, or a comment there says why none does.

The memory store is the contract as code, so a branch without a case is a rule that another store
may break unnoticed.
"""

from pathlib import Path

import pytest
from branches import EXEMPTION, branches_of, exemptions_of, watching

from conformance.harnesses.memory import MemoryHarness
from durable_conformance import _reference
from durable_conformance._runner.discovery import cases
from durable_conformance._runner.engine import Session
from durable_core import keys
from durable_core.backend import filing, names
from mutants.harness import LabHarness, TearingHarness

pytestmark = pytest.mark.slow

KIT = Path(_reference.__file__).parent
MEMORY = [*KIT.glob("_reference*.py"), *KIT.glob("memory/*.py")]
RULES_IN_CORE = {
    Path(filing.__file__): ["*"],
    Path(names.__file__): ["__init__", "matches", "add_listed"],
    Path(keys.__file__): [
        *("stays", "is_reserved", "is_for_engine", "inbox_number"),
        *(name for name in vars(keys) if name.startswith("check_") and name != "check_url"),
    ],
}
# These make every call under a disturbance or at a size. They take longest, and some of their
# branches depend on timing.
SWEEPS = (
    "ANY-RACE",
    "ANY-WHOLE",
    "ANY-REPEAT",
    "ANY-WAITERS",
    "ANY-MANY",
    "ANY-RANGE",
    "ANY-NAMES",
)


def is_aimed(case):
    """A random program reaches a branch only by chance, and its model runs the same code."""
    is_random = case.apart or case.body.__module__.endswith(".histories")
    return not is_random and not case.clause.id.startswith(SWEEPS)


def run(harness, clauses=""):
    with Session(harness()) as session:
        for case in cases():
            if is_aimed(case) and case.clause.id.startswith(clauses):
                result = session.run(case)
                assert result.verdict not in ("broken", "error"), str(result)


def find_missed():
    with watching([*MEMORY, *RULES_IN_CORE]) as taken:
        run(MemoryHarness)
        # These follow the same rules, with effects that interleave or cannot be undone.
        run(LabHarness, "CKP-TRANSACT")
        run(TearingHarness, "CKP-TRANSACT-TORN")
    in_memory = [branches_of(path) for path in MEMORY]
    in_core = [branches_of(path, functions) for path, functions in RULES_IN_CORE.items()]
    return sorted(set().union(*in_memory, *in_core) - taken)


def test_each_branch_has_a_case_or_a_reason_and_no_reason_is_left_over():
    missed, faults = find_missed(), []
    for path in (*MEMORY, *RULES_IN_CORE):
        exemptions = exemptions_of(path)
        here = [branch for branch in missed if branch.path == path]
        for branch in here:
            if not any(branch.line in lines for lines in exemptions.values()):
                faults.append(str(branch))
        for comment, lines in exemptions.items():
            if not any(branch.line in lines for branch in here):
                faults.append(f"{path.name}:{comment}: a case takes each branch after this comment")
    advice = f"Add a case and a mutant, or write `{EXEMPTION} why` above the statement."
    assert not faults, "\n".join([advice, *faults])
