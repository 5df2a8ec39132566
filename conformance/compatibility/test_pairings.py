"""The stores and the engines may come from different releases: the last one, and this code."""

import subprocess
import sys
from importlib.metadata import version

import pytest

from conformance.compatibility import dumps
from conformance.compatibility.releases import HERE, LAST, ROOT

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

STORES = "sqlite", "postgres", "redis", "split"
ENGINES = "core", "flow"


def uv(folder, *arguments):
    subprocess.run(["uv", "--quiet", *arguments], cwd=folder, check=True)


def install_wheels(folder, projects):
    """Installs them with their declared dependencies, and returns the environment's Python."""
    for project in projects:
        uv(folder, "build", "--wheel", "--no-sources", "--out-dir", folder / "wheels", project)
    python = folder / "env/bin/python"
    driver = f"psycopg[binary]=={version('psycopg')}"
    uv(folder, "venv", "--python", sys.executable, folder / "env")
    uv(folder, "pip", "install", "--python", python, driver, *folder.glob("wheels/*.whl"))
    return python


@pytest.mark.parametrize("released", [ENGINES, STORES], ids=["old engines", "old stores"])
def test_a_workflow_runs_on_each_store(released, checkout, tmp_path):
    trees = dict.fromkeys(ENGINES + STORES, ROOT) | dict.fromkeys(released, checkout(LAST).tree)
    projects = [tree / f"packages/durable-{name}" for name, tree in trees.items()]
    python = install_wheels(tmp_path, projects)

    with (
        dumps.empty("sqlite") as sqlite,
        dumps.empty("postgres") as postgres,
        dumps.empty("redis") as redis,
    ):
        command = [python, "-I", HERE / "pairing.py", sqlite, postgres, redis]
        printed = subprocess.check_output(command, cwd=tmp_path, text=True)
    assert printed.splitlines() == [
        f"order/{engine}-{store} Finished(value=42)" for store in STORES for engine in ENGINES
    ]
