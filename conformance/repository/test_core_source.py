"""Core reads neither bytecode nor the heap, and has no `Any`. That is left to flow's runtime."""

import ast
from pathlib import Path

import pytest

CORE = Path(__file__).parents[2] / "packages/durable-core/src/durable_core"

BANNED = {
    *("dis", "opcode", "co_code", "co_exceptiontable", "f_lasti"),  # bytecode
    *("gc", "getrefcount"),  # the heap
    "Any",
}
# Attributes of frames and coroutines, which a later Python may change
INTERNALS = ("f_", "tb_", "cr_", "gi_", "ag_", "_getframe", "currentframe", "walk_tb")
READERS_OF_INTERNALS = {
    "_engine/function_task.py",
    "_introspection/tracebacks.py",
    "_steps/unawaited.py",
    "backend/_subprocesses.py",
    "frozen.py",
}


def names_in(code):
    """Returns the modules and names that code imports, and the attributes that it uses."""
    found = set()
    for node in ast.walk(ast.parse(code)):
        match node:
            case ast.alias(name) | ast.ImportFrom(str(name)) | ast.Attribute(attr=name):
                found.add(name)
    return found


@pytest.fixture(scope="module")
def names():
    files = CORE.rglob("*.py")
    return {file.relative_to(CORE).as_posix(): names_in(file.read_bytes()) for file in files}


def test_core_uses_no_bytecode_no_heap_and_no_any(names):
    assert "Protocol" in names["contract/_required/durable.py"]
    found = {file: used & BANNED for file, used in names.items() if used & BANNED}
    assert found == {"_values/hints.py": {"Any"}}  # which recognizes it in a user's annotation


def test_only_the_listed_modules_read_frames(names):
    found = {file for file, used in names.items() if any(one.startswith(INTERNALS) for one in used)}
    assert found == READERS_OF_INTERNALS


@pytest.mark.parametrize(
    "code",
    [
        "import gc as collector",
        "lazy from dis import get_instructions",
        "from typing import Any  # noqa: TID251",
        "value: typing.Any",
        "def read(function): return function.__code__.co_code",
    ],
)
def test_each_way_to_use_them_is_found(code):
    assert names_in(code) & BANNED
