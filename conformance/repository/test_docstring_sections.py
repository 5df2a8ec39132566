"""The site renders the sections of a docstring as they are meant."""

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]

# The renderer takes whatever precedes a colon in this line for a type, and no option stops that.
COLON_IN_RESULT = re.compile(r"^ *(?:Returns|Yields):\n *(.*:.*)", re.MULTILINE)


def test_no_description_of_a_result_is_taken_for_a_type():
    sources = sorted(ROOT.glob("packages/*/src/**/*.py"))
    assert sources
    found = [
        (source.name, line)
        for source in sources
        for line in COLON_IN_RESULT.findall(source.read_text("utf-8"))
    ]
    assert found == [], "reword the first line of `Returns:` or `Yields:` without a colon"


@pytest.mark.parametrize(
    ("text", "is_found"),
    [
        ("Returns:\n    `False` if it is too late: the job has finished.", True),
        ("Yields:\n    Two things: a key and a value.", True),
        ("Returns:\n    The key.\n\nRaises:\n    ValueError: It is empty.", False),
    ],
)
def test_only_a_colon_in_the_first_line_is_found(text, is_found):
    assert bool(COLON_IN_RESULT.search(text)) is is_found
