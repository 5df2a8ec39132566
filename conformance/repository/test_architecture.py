"""The paths on the Architecture page exist, and neither the worker nor flow reaches into a pass."""

import re
from pathlib import Path

ROOT = Path(__file__).parents[2]
PAGE = (ROOT / "docs/explanation/architecture.md").read_text("utf-8")
PATH = r"[\w/]+(?:/|\.py|\.sql|\.lua)"


def files_in(folder):
    """Folders do not count by themselves: a move leaves some that hold only bytecode."""
    return [path for path in folder.rglob("*") if path.suffix in (".py", ".sql", ".lua")]


def test_every_path_that_the_page_names_exists():
    folders = [*ROOT.glob("packages/*/src"), ROOT / "conformance"]
    files = "\n".join(path.as_posix() for folder in folders for path in files_in(folder))
    assert [name for name in re.findall(f"`({PATH})`", PAGE) if f"/{name}" not in files] == []


def test_the_worker_reaches_into_no_part_of_a_pass():
    """What the worker needs of a part becomes a member of `WorkerPass`."""
    part = re.compile(r"\b(?:_pass|active)\.(?:calls|replay|steps|waits|early|rejections|_\w+)\b")
    files = files_in(ROOT / "packages/durable-core/src/durable_core/worker")
    assert [
        (file.name, use) for file in files for use in part.findall(file.read_text("utf-8"))
    ] == []


def test_flow_reaches_into_no_pass():
    """What flow needs of a pass becomes a function of `durable_core._flow.engine`."""
    part = re.compile(r"(?<!\bself)\._(?:pass|records)\b")
    files = files_in(ROOT / "packages/durable-flow/src/durable_flow")
    assert [file.name for file in files if part.search(file.read_text("utf-8"))] == []
