"""The built wheels in a new environment, and the how-to beside them, as users have them."""

import re
import shutil
import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest

from durable_conformance.servers.fixtures import (  # noqa: F401 - fixtures
    own_redis,
    postgres_database,
    shared_postgres,
)

ROOT = Path(__file__).parents[2]
HOW_TO = ROOT / "docs" / "implementers" / "writing-a-store.md"
EXAMPLE = ROOT / "docs" / "implementers" / "example_store"

pytestmark = [pytest.mark.slow, pytest.mark.timeout(920)]


def ran(
    *command: str | Path, within: Path, seconds: float = 900
) -> subprocess.CompletedProcess[str]:
    """Run a command in a folder, as somebody would who has nothing of this tree."""
    return subprocess.run(
        [str(part) for part in command],
        cwd=within,
        env={"PATH": "/usr/bin:/bin", "HOME": str(within), "COLUMNS": "200"},
        capture_output=True,
        text=True,
        timeout=seconds,
    )


def build(name: str, folder: Path) -> Path:
    """Build the wheel of a distribution into a folder, and return its path."""
    command = ["uv", "build", "--quiet", "--wheel", "--package", name, "--out-dir", folder]
    subprocess.run(command, cwd=ROOT, check=True)
    return next(folder.glob(f"{name.replace('-', '_')}-*.whl"))


def install(folder: Path, *requirements: str | Path) -> Path:
    """Make an environment in a folder, and return its Python."""
    python = folder / "env" / "bin" / "python"
    for command in (
        ["venv", "--python", sys.executable, folder / "env"],
        ["pip", "install", "--python", python, *requirements],
    ):
        subprocess.run(["uv", "--quiet", *command], cwd=folder, check=True)
    return python


@pytest.fixture(scope="module")
def python(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Give the Python of an environment with the wheels of core, durable-split and the kit."""
    room = tmp_path_factory.mktemp("wheels")
    for name in ("durable-core", "durable-split", "durable-conformance"):
        build(name, room / "dist")
    return install(room, *(room / "dist").glob("*.whl"))


def counts(text: str) -> Counter[str]:
    """Return the number of tests with each outcome, from pytest's last line."""
    line = re.findall(r"^=*\s*(\d+ \w+(?:, \d+ \w+)*) in ", text, re.MULTILINE)[-1]
    return Counter({word: int(count) for count, word in re.findall(r"(\d+) (\w+)", line)})


def blocks(language: str) -> list[str]:
    """Give the blocks of the page in a language."""
    return re.findall(
        rf"^```{language}\n(.*?)^```$", HOW_TO.read_text("utf-8"), re.MULTILINE | re.DOTALL
    )


def test_the_starter_store_fails_as_the_page_shows(python: Path, tmp_path: Path) -> None:
    """From an empty folder, it passes some tests, and fails one with the message on the page."""
    tests, *_ = blocks("python")
    shutil.copy(EXAMPLE / "my_store.py", tmp_path)
    (tmp_path / "test_my_store.py").write_text(tests)
    done = ran(python, "-m", "pytest", "-q", "-k", "CKP_RECORD or CKP_LOAD", within=tmp_path)
    assert done.returncode == 1, done.stdout + done.stderr
    assert counts(done.stdout).keys() == {"failed", "passed", "skipped", "deselected"}, done.stdout
    failure, *_ = blocks("text")
    assert failure in done.stdout


def test_the_example_is_all_green(python: Path, tmp_path: Path) -> None:
    """Copied beside the wheels, as users copy it; it declares its gaps."""
    shutil.copytree(EXAMPLE, tmp_path / "mine", ignore=shutil.ignore_patterns("__pycache__"))
    done = ran(python, "-m", "pytest", "-q", "--durable-quick", within=tmp_path / "mine")
    assert done.returncode == 0, done.stdout + done.stderr
    assert counts(done.stdout)["passed"] > 200


def test_the_other_doors_say_the_same(python: Path, tmp_path: Path) -> None:
    """The command line, with its reports, and the function."""
    shutil.copytree(EXAMPLE, tmp_path / "mine", ignore=shutil.ignore_patterns("__pycache__"))
    options = [
        "--gaps",
        "gaps.toml",
        "--only",
        "CKP-LOAD",
        "--junit",
        "report.xml",
        "--markdown",
        "REPORT.md",
    ]
    done = ran(
        python,
        "-m",
        "durable_conformance",
        "test_folder_store.py:FolderHarness",
        *options,
        within=tmp_path / "mine",
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert {"report.xml", "REPORT.md"} <= {one.name for one in (tmp_path / "mine").iterdir()}
    asked = (
        "from durable_conformance import check; from test_folder_store import FolderHarness as H; "
    )
    done = ran(
        python,
        "-c",
        asked + "print(check(H, only='CKP-LOAD-EMPTY').exit_code)",
        within=tmp_path / "mine",
    )
    assert done.stdout.split() == ["0"], done.stderr


@pytest.fixture(params=["sqlite", "postgres", "redis"])
def store(request: pytest.FixtureRequest, tmp_path: Path) -> tuple[str, str]:
    """Give the requirement for the wheel of a store, and the URL of an empty one."""
    wheel = build(f"durable-{request.param}", tmp_path / "dist")
    match request.param:
        case "postgres":
            return f"{wheel}[binary]", request.getfixturevalue("postgres_database")
        case "redis":
            return str(wheel), request.getfixturevalue("own_redis").url
        case _:
            return str(wheel), f"sqlite:///{tmp_path}/store.db"


def test_core_and_one_store_run_a_workflow_without_flow(
    store: tuple[str, str], tmp_path: Path
) -> None:
    """The program fails if it finds flow."""
    requirement, url = store
    python = install(tmp_path, build("durable-core", tmp_path / "dist"), requirement)
    done = ran(python, "-P", ROOT / "conformance/packaging/core_alone.py", url, within=tmp_path)
    assert done.returncode == 0, done.stdout + done.stderr
