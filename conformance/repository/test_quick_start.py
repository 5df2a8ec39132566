"""The README's first program runs in an empty environment, into which pip has put durable."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]

pytestmark = pytest.mark.slow


def first_block(page: str, language: str, containing: str = "") -> str:
    text = (ROOT / page).read_text("utf-8")
    blocks: list[str] = re.findall(rf"^```{language}\n(.*?)^```", text, re.DOTALL | re.MULTILINE)
    return next(block for block in blocks if containing in block)


@pytest.fixture
def programs(tmp_path: Path) -> Path:
    """The folder `bin` of an environment that has only pip."""
    subprocess.run([sys.executable, "-m", "venv", tmp_path / "env"], check=True)
    return tmp_path / "env" / "bin"


def check_quick_start(programs: Path, folder: Path) -> None:
    program = first_block("README.md", "python").replace("seconds=5", "seconds=1")
    (folder / "shop.py").write_text(program)
    printed = subprocess.check_output([programs / "python", "-I", "shop.py"], cwd=folder, text=True)
    assert printed.splitlines() == re.findall(
        r"^[^$].*", first_block("README.md", "console"), re.MULTILINE
    )
    listing = [str(programs / "durable"), "list", "--store", "shop.db"]
    assert "order/42" in subprocess.check_output(listing, cwd=folder, text=True)


def test_it_runs_from_a_git_url(programs: Path, tmp_path: Path) -> None:
    """With the command of the guide's first chapter, which builds wheels of the last commit."""
    command = first_block("docs/guide/01-install.md", "sh", containing="pip install")
    environment = os.environ | {
        "DURABLE_REPO": f"file://localhost{ROOT}",
        "PATH": f"{programs}{os.pathsep}{os.environ['PATH']}",
    }
    subprocess.run(["bash", "-c", command], cwd=tmp_path, env=environment, check=True)
    check_quick_start(programs, tmp_path)
