"""The manual's Python fits the site's column. `test_site.py` measures that in a browser."""

import re
from pathlib import Path

DOCS = Path(__file__).parents[2] / "docs"
BLOCK = re.compile(r"^ *```python.*?\n(.*?)^ *```", re.DOTALL | re.MULTILINE)


def test_no_line_of_a_python_block_has_over_100_columns():
    lines = [
        (page.name, line)
        for page in DOCS.rglob("*.md")
        for block in BLOCK.findall(page.read_text("utf-8"))
        for line in block.splitlines()
    ]
    assert lines
    assert [(page, line) for page, line in lines if len(line) > 100] == []
