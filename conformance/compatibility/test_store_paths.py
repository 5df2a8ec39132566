"""The modules of the stores that have become private keep their released paths."""

import importlib
import subprocess
import sys

import pytest

MOVED = [
    ("durable_postgres", "schema"),
    ("durable_postgres", "sql"),
    ("durable_redis", "schema"),
    ("durable_sqlite", "schema"),
    ("durable_sqlite", "sql"),
]


@pytest.mark.parametrize(("package", "name"), MOVED)
def test_the_released_path_is_the_module_itself(package, name):
    released = importlib.import_module(f"{package}.{name}")
    assert released is importlib.import_module(f"{package}._{name}")


@pytest.mark.slow
@pytest.mark.every_turn
def test_the_released_path_is_an_attribute_after_a_bare_import():
    program = "\n".join(
        f"import {package}; assert {package}.{name} is {package}._{name}" for package, name in MOVED
    )
    subprocess.run([sys.executable, "-W", "error", "-c", program], check=True)


@pytest.mark.parametrize("package", sorted(dict(MOVED)))
def test_an_unknown_name_is_no_attribute(package):
    assert not hasattr(importlib.import_module(package), "unknown")


def test_a_statement_that_is_gone_is_found_under_the_released_path():
    released = importlib.import_module("durable_sqlite.sql")
    with pytest.warns(DeprecationWarning, match=r"durable_sqlite\.sql\.RESULT is deprecated"):
        assert "workflow_checkpoint" in released.RESULT
