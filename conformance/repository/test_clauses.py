"""Each clause of the engines is stated once, and each of the worker is settled for core too."""

import re
from collections import Counter
from pathlib import Path

from conformance.repository.clauses import ENGINE, stated_in

ROOT = Path(__file__).parents[2]
OF_WORKER = r"RUN-WORK(?:-[A-Z]+)+"


def test_no_two_modules_of_the_engine_state_one_clause() -> None:
    """A citation that wraps to the start of a line, before more words, reads as a statement."""
    statements = Counter(name for module in ENGINE for name in stated_in(module))
    assert {"RUN-SLEEP", "RUN-SETTLE", "RUN-SKIP-TIME"} <= statements.keys()
    assert [name for name, count in statements.items() if count > 1] == []


def test_each_clause_of_the_worker_is_tested_on_core_or_the_manual_says_why_not() -> None:
    def read(pattern: str) -> str:
        return "".join(file.read_text("utf-8") for file in ROOT.glob(pattern))

    source = read("packages/durable-core/src/**/*.py") + read("packages/durable-flow/src/**/*.py")
    stated = set(re.findall(rf"^ *\[({OF_WORKER})\] \w", source, re.MULTILINE))
    tested = re.findall(OF_WORKER, read("packages/durable-flow/tests/both_engines/test_*.py"))
    _, _, section = read("docs/implementers/guarantees.md").partition("### Core's worker\n")
    explained = re.findall(OF_WORKER, section.partition("\n#")[0])
    assert {*tested, *explained} == stated
