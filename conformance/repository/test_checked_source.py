"""`durable check` is quiet on the examples and the manual, except for blocks shown as wrong.

Such a block has a line like `<!-- wrong: DUR301 -->` above it, with the codes that it must get.
"""

import re
from pathlib import Path
from textwrap import dedent

import pytest

from durable_console._check.findings import check

ROOT = Path(__file__).parents[2]
BLOCK = re.compile(
    r"(?P<comments>(?:<!--[^\n]*-->\s*)*)^ *```python\n(?P<code>.*?)^ *```",
    re.DOTALL | re.MULTILINE,
)
PATTERNS = ("README.md", "docs/**/*.md", "docs/llms.txt", "packages/*/README.md")
PAGES = sorted(page for pattern in PATTERNS for page in ROOT.glob(pattern))


def disagreements(text, folder):
    """Checks the blocks of a page as one module, in which each keeps its line numbers."""
    source, marked = "", {}
    for block in BLOCK.finditer(text):
        lines_before = text.count("\n", 0, block.start("code"))
        source += "\n" * (lines_before - source.count("\n")) + dedent(block["code"])
        lines = range(lines_before + 1, source.count("\n") + 1)
        marks = " ".join(re.findall(r"<!-- wrong:(.*?)-->", block["comments"]))
        marked[lines] = set(re.findall(r"DUR\d+", marks))
    (folder / "page.py").write_text(source, "utf-8")
    report = check([folder / "page.py"])
    problems = list(report.errors.values())
    for lines, codes in marked.items():
        found = [one for one in report.findings if one.line in lines]
        problems += [f"line {one.line}: {one.code}" for one in found if one.code not in codes]
        missing = codes - {one.code for one in found}
        problems += [f"line {lines.start}: no {code}" for code in missing]
    return problems


@pytest.mark.slow
@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.relative_to(ROOT).as_posix())
def test_a_page_has_findings_only_where_it_says_so(page, tmp_path):
    assert disagreements(page.read_text("utf-8"), tmp_path) == []


def test_a_mark_must_name_the_findings_of_its_block(tmp_path):
    block = "```python\nfrom durable_core import Run\nasync def order(run: Run): open('a')\n```\n"
    assert disagreements(f"<!-- wrong: DUR102 -->\n{block}{block}", tmp_path) == ["line 8: DUR102"]
    assert disagreements(f"<!-- wrong: DUR101, DUR102 -->\n{block}", tmp_path) == [
        "line 3: no DUR101"
    ]


@pytest.mark.slow
def test_the_examples_have_no_finding():
    examples = ROOT / "examples"
    report = check(set(examples.rglob("*.py")) - set(examples.glob("tests/**/*.py")))
    assert (report.findings, report.errors) == ([], {})
    assert report.workflows > 5
