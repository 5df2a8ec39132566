"""The opener and the vendored suite of "Writing a store" work as the page has them."""

import os
import re
import shutil
import subprocess
import sys
import tomllib
import venv
from importlib.metadata import distribution
from pathlib import Path

import pytest
from packaging.requirements import Requirement

ROOT = Path(__file__).parents[2]
PAGE = ROOT / "docs/implementers/writing-a-store.md"
START = """
import asyncio, durable_core

async def main():
    async with durable_core.open("folder://shop") as store:
        await durable_core.start(store, "order/1")

asyncio.run(main())
"""

pytestmark = pytest.mark.slow


def block_with(text):
    blocks = re.findall(r"(?ms)^```\w+\n(.*?)^```$", PAGE.read_text("utf-8"))
    (block,) = [one for one in blocks if text in one]
    return block


@pytest.fixture
def project(tmp_path):
    """A folder in which the example store is installed, with the page's entry point."""
    folder = shutil.copytree(PAGE.with_name("example_store"), tmp_path / "mine")
    (folder / "folder_url.py").write_text(block_with("def open_folder"))
    points = tomllib.loads(block_with("entry-points"))["project"]["entry-points"]["durable.stores"]
    (info := folder / "mine-1.dist-info").mkdir()
    (info / "METADATA").write_text("Name: mine\nVersion: 1\n")
    (info / "entry_points.txt").write_text(f"[durable.stores]\nfolder = {points['folder']}\n")
    return folder


def run(folder, *command):
    environment = {
        "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
        "PYTHONPATH": str(folder),
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
    }
    return subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True)


def test_the_cli_opens_the_store_and_creates_none(project):
    show = ("durable", "show", "order/1", "--store", "folder://shop")
    assert "there is no store in shop" in run(project, *show).stderr
    assert not (project / "shop").exists()
    run(project, "python", "-c", START).check_returncode()
    assert "order/1" in run(project, *show).stdout


@pytest.mark.parametrize(
    ("parameters", "message"),
    [("url", "takes no option `create`"), ("url, **options", "TypeError: its own")],
)
def test_only_an_opener_without_create_is_told_to_add_it(project, parameters, message):
    opener = f"def open_folder({parameters}): raise TypeError('its own')"
    (project / "folder_url.py").write_text(opener)
    assert message in run(project, "durable", "list", "--store", "folder://shop").stderr


@pytest.fixture(scope="module")
def only_pytest(tmp_path_factory):
    """The scripts folder of an environment with pytest, pytest-asyncio and what they require."""
    root = tmp_path_factory.mktemp("bare")
    venv.create(root, symlinks=True)
    (site,) = root.glob("lib/*/site-packages")
    names = ["pytest", "pytest-asyncio"]
    for name in names:
        installed = distribution(name)
        for top in {file.parts[0] for file in installed.files} - {"..", "__pycache__"}:
            if not (site / top).exists():
                (site / top).symlink_to(installed.locate_file(top))
        requirements = map(Requirement, installed.requires or ())
        names += [one.name for one in requirements if not one.marker or one.marker.evaluate()]
    (root / "bin/pytest").write_text(f'#!/bin/sh\nexec "{root}/bin/python" -P -m pytest "$@"\n')
    (root / "bin/pytest").chmod(0o755)
    assert subprocess.run([root / "bin/python", "-c", "import durable_core"]).returncode == 1
    return root / "bin"


def assert_passes(project, scripts, command, selected):
    shutil.rmtree(project / "mine-1.dist-info")
    environment = {"PATH": f"{scripts}{os.pathsep}{os.defpath}"}
    script = ["bash", "-ec", f"{command} --durable-quick -k '{selected}'"]
    done = subprocess.run(script, cwd=project, env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "Folder: NOT TESTED:\n    a server that does not answer (stall)" in done.stdout
    assert (project / "vendor/durable_conformance/_suite/__pycache__").exists()


def test_the_vendored_suite_needs_only_pytest(project, only_pytest):
    selected = "LOAD_SHARED or CKP_RECORD_ONCE or ANY_OPENER or every_clause"
    write, test = block_with("durable_conformance vendor").splitlines()
    run(project, *write.split()).check_returncode()
    assert_passes(project, only_pytest, test, selected)


def test_the_vendored_suite_also_runs_where_it_is_installed(project):
    write, test = block_with("durable_conformance vendor").splitlines()
    run(project, *write.split()).check_returncode()
    assert_passes(project, Path(sys.executable).parent, test, "CKP_LOAD_EMPTY")


def test_the_opener_of_the_page_passes_on_each_option(project):
    harness = "test_folder_store.py:FolderHarness"
    done = run(project, "python", "-m", "durable_conformance", harness, "--only", "ANY-OPENER")
    assert done.returncode == 0, done.stdout + done.stderr
    assert "4 of 4 tests ran" in done.stdout
