"""The opener and the vendored suite of "Writing a store" work as the page has them."""

import os
import re
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
PAGE = ROOT / "docs/how-to/writing-a-store.md"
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


def test_the_vendored_suite_runs(project):
    (project / "conftest.py").write_text("import sys; sys.modules['hypothesis'] = None")
    project.with_name("durable").symlink_to(ROOT)
    script = block_with("mkdir vendor").strip() + " -k LOAD_SHARED"
    done = run(project, "bash", "-ec", script)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "Folder: NOT TESTED: a crash of the server (kill)" in done.stdout
    assert (project / "vendor/durable_conformance/_suite/__pycache__").exists()


def test_the_opener_of_the_page_passes_on_each_option(project):
    harness = "test_folder_store.py:FolderHarness"
    done = run(project, "python", "-m", "durable_conformance", harness, "--only", "ANY-OPENER")
    assert done.returncode == 0, done.stdout + done.stderr
    assert "4 of 4 tests ran" in done.stdout
