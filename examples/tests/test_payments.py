"""The payments example from end to end, with real processes."""

import subprocess
import sys
import tomllib
from pathlib import Path

import pytest


@pytest.mark.slow
def test_the_command_in_the_readme_installs_what_the_example_imports() -> None:
    """`uv run --package durable-sqlite` installs that package, core, and its `dev` group."""
    code = (
        "import sys, examples.payments.__main__, examples.payments.worker;"
        "print(*(name for name in sys.modules if name.startswith('durable_')))"
    )
    modules = subprocess.check_output([sys.executable, "-c", code], text=True, timeout=120).split()
    imported = {module.partition(".")[0].replace("_", "-") for module in modules}
    settings = tomllib.loads(Path("packages/durable-sqlite/pyproject.toml").read_text())
    assert imported - {"durable-core", "durable-sqlite"} == set(
        settings["dependency-groups"]["dev"]
    )


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_the_example_runs_and_its_books_balance(store: str) -> None:
    """The one command submits, kills, approves, and ends with balanced books and exit code zero."""
    command = [
        sys.executable,
        "-m",
        "examples.payments",
        "--orders",
        "12",
        "--seed",
        "7",
        "--store",
        store,
    ]
    ran = subprocess.run(command, capture_output=True, text=True, timeout=280, check=False)
    assert ran.returncode == 0, ran.stdout + ran.stderr
    assert ran.stdout.endswith("The books balance.\n")
    assert "Traceback" not in ran.stderr
    assert "shop.log" in ran.stdout
    again = subprocess.run(command, capture_output=True, text=True, timeout=280, check=False)
    assert again.returncode == 1
    assert "use another seed" in again.stderr
