"""Outside `internals/`, the tests of the runtime state promises that any engine has to keep."""

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
TESTS = ROOT / "packages/durable-flow/tests/runtime"

MAY_NAME_THE_ENGINE = [
    TESTS / "internals",
    TESTS / "support/tuning.py",
    TESTS / "test_pickled_paths.py",  # stored pickles name these paths, whatever the engine is
]
SPECIFICATION = [TESTS / "engine", TESTS / "run", TESTS / "execution", TESTS / "hooks"]

OF_THE_ENGINE = re.compile(
    r"\b(?:_engine|_introspection)\b|\._pass\b"
    r"|\b(?:ActivePass|execute_pass|PassResult|ReadAhead|GuardedPass|StepInterceptor)\b"
    r"|\binterceptor="
)

_PRIVATE_NAME = r"\b_[A-Za-z]\w*"
_BOOKKEEPING = "ANSWERED|ASKED|CANCELLED|CUT_SHORT|REVIVABLE|SKIPPED|TOLD|UNSEEN|WENT_ON|ORDER"
NOT_PUBLIC = re.compile(
    "|".join(
        [
            rf"\bdurable_[\w.]+\.{_PRIVATE_NAME}",  # in a dotted path
            rf"from durable_[\w.]+ import (?:\([^)]*?|[^\n(]*?){_PRIVATE_NAME}",
            rf"(?<!\bself)\.{_PRIVATE_NAME}",  # an attribute of another object
            rf'setattr\(\s*[\w.()]+,\s*"{_PRIVATE_NAME}',
            rf"\bkeys(?:\.| import .*)(?:{_BOOKKEEPING})\b",
            r'"life:(?:answered|asked|cut|held-up|order|passed-over|told|unseen|went-on)\b',
        ]
    )
)


def uses(pattern, folders):
    """Returns each match in the folders, with its file."""
    return [
        f"{file.relative_to(TESTS)}: {found}"
        for folder in folders
        for file in sorted(folder.rglob("*.py"))
        if not any(map(file.is_relative_to, MAY_NAME_THE_ENGINE))
        for found in pattern.findall(file.read_text("utf-8"))
    ]


def test_only_the_internals_name_the_engine():
    assert uses(OF_THE_ENGINE, [TESTS]) == []


def test_the_specification_uses_nothing_private():
    assert all(any(folder.rglob("test_*.py")) for folder in SPECIFICATION)
    assert uses(NOT_PUBLIC, SPECIFICATION) == []


@pytest.mark.parametrize(
    "code",
    [
        "from durable_flow.runtime._engine.steps import each",
        "from durable_flow.runtime import _introspection",
        'monkeypatch.setattr("durable_flow.runtime._engine.lane.lane._SLICE", 0)',
        "run._pass.records",
        "from durable_flow.runtime.execution import ActivePass",
        "await resume(store, holder, body, interceptor=watcher)",
    ],
)
def test_a_use_of_the_engine_is_found(code):
    assert OF_THE_ENGINE.search(code)


@pytest.mark.parametrize(
    "code",
    [
        "from durable_flow.runtime._claim import Claim",
        "from durable_flow.runtime.worker import _lease",
        "from durable_flow.runtime.worker import (\n    Worker,\n    _lease,\n)",
        "worker._loop.stop()",
        'monkeypatch.setattr(ends, "_look", watched)',
        "assert keys.UNSEEN not in records",
        "from durable_core.keys import INPUT, ORDER",
        'await probe.supply_now("life:order:1", order)',
    ],
)
def test_a_private_name_or_record_is_found(code):
    assert NOT_PUBLIC.search(code)


def test_twin_ordinary_code_is_not_found():
    code = "from durable_core import Run\nself._done = create_engine(type(run).__name__, ORDER)"
    assert not OF_THE_ENGINE.search(code)
    assert not NOT_PUBLIC.search(code)
