"""Each clause of the engine, of schedules and of graphs has a test, and each reason
is that of a clause.

Those of the stores are counted where their tests are, in
`packages/durable-conformance/tests/suite/test_clauses.py`.
"""

import ast
import re
from functools import cache
from pathlib import Path

from conformance.repository.clauses import clauses, stated_in

ROOT = Path(__file__).parents[2]
FLOW = ROOT / "packages/durable-flow/src"
WITH_CLAUSES = [
    ".".join(path.relative_to(FLOW).with_suffix("").parts)
    for path in sorted(FLOW.rglob("*.py"))
    if re.search(r"^ *\[RUN-[A-Z-]+\] ", path.read_text("utf-8"), re.MULTILINE)
]
CLAUSES = {**clauses(), **stated_in(*WITH_CLAUSES)}
ENGINE = {name for name, clause in CLAUSES.items() if clause.by_engine}


@cache
def named_by_tests() -> list[tuple[str, str]]:
    """Returns each test with each clause with which its docstring begins."""
    named: list[tuple[str, str]] = []
    for path in (
        *ROOT.glob("packages/durable-core/tests/**/test_*.py"),
        *ROOT.glob("packages/durable-flow/tests/**/test_*.py"),
        *ROOT.glob("packages/durable-flow/tests/django/project/check_*.py"),
        *ROOT.glob("packages/durable-flow/tests/testing/test_*.py"),
    ):
        for node in ast.parse(path.read_text("utf-8")).body:
            if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)):
                ids = (ast.get_docstring(node) or "").partition(":")[0].split(", ")
                named += [(node.name, clause) for clause in ids]
    return named


def test_every_clause_of_the_engine_has_a_test() -> None:
    assert ENGINE - {clause for _, clause in named_by_tests()} == set()


def test_every_reason_is_that_of_a_clause() -> None:
    sources = "".join(path.read_text("utf-8") for path in ROOT.glob("packages/*/src/**/*.py"))
    explained = set(re.findall(r"Reason for ([A-Z-]+):", sources))
    assert explained
    assert explained <= CLAUSES.keys()
