"""The guides and examples import from `durable_flow` whatever it offers, in one line."""

import ast
import re
from pathlib import Path

import pytest

import durable_flow

ROOT = Path(__file__).parents[2]
PATTERNS = (
    "README.md",
    "docs/*.md",
    "docs/llms.txt",
    "docs/how-to/*.md",
    "docs/tutorial/*.md",
    "examples/**/*.py",
)
LEFT_OUT = ("docs/how-to/writing-a-store.md", "examples/tests")  # neither is an application
OFFERED = set(durable_flow._MODULE_OF)


def programs():
    """Yields each example and each block of Python, with its path."""
    paths = [path for pattern in PATTERNS for path in ROOT.glob(pattern)]
    readmes = ROOT.glob("packages/*/README.md")
    paths += [path for path in readmes if "from durable_flow" in path.read_text("utf-8")]
    for path in paths:
        name, text = path.relative_to(ROOT).as_posix(), path.read_text("utf-8")
        if not name.startswith(LEFT_OUT):
            blocks = re.findall(r"^```python\n(.*?)^```", text, re.DOTALL | re.MULTILINE)
            for code in [text] if path.suffix == ".py" else blocks:
                yield name, code


def detours(code):
    """Returns what the code gets in another way than by one `from durable_flow import`."""
    found, lines = [], []
    for node in ast.walk(ast.parse(code)):
        match node:
            case ast.ImportFrom("durable_flow", [ast.alias(asname=str())]):
                pass  # ruff gives a renamed import a line of its own
            case ast.ImportFrom("durable_flow"):
                lines.append(ast.unparse(node))
            case ast.ImportFrom(str(module), names) if re.match("durable_(core|flow)", module):
                found += [f"{module}.{one.name}" for one in names if one.name in OFFERED]
            case ast.Attribute(ast.Name("durable_core"), name) if name in OFFERED:
                found.append(ast.unparse(node))
    return found + lines[1:]


def test_the_guides_and_examples_use_one_import_line():
    checked = list(programs())
    assert len(checked) > 100
    assert [(name, one) for name, code in checked for one in detours(code)] == []


@pytest.mark.parametrize(
    "code",
    [
        "from durable_core import Run",
        "from durable_flow.limit import Limit",
        "import durable_core\ndurable_core.open(url)",
        "from durable_flow import Run\nfrom durable_flow import workflow",
    ],
)
def test_another_import_is_found(code):
    assert len(detours(code)) == 1
