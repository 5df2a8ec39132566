"""A clause of more than four sentences is followed by a paragraph "Example of <its id>: …"."""

import re
from pathlib import Path

ROOT = Path(__file__).parents[2]
CLAUSE = re.compile(r"^( *)\[([A-Z]{3}-[A-Z-]+)\] (.*(?:\n\1 +\S.*)*)\s*", re.MULTILINE)
END_OF_SENTENCE = re.compile(r"[.?](?:\s|$)")


def test_each_long_clause_has_an_example():
    has_example = {}
    for file in ROOT.glob("packages/*/src/**/*.py"):
        source = file.read_text("utf-8")
        for clause in CLAUSE.finditer(source):
            _, name, text = clause.groups()
            if len(END_OF_SENTENCE.findall(text)) > 4:
                has_example[name] = source.startswith(f"Example of {name}: ", clause.end())
    assert "RUN-CANCEL-BRANCHES" in has_example
    assert [name for name, has in has_example.items() if not has] == []
