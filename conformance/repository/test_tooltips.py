"""What an editor shows for the members of `Run` and `Store` says whether they are for users."""

import inspect
import re

import pytest

from durable_flow import Run, Store


def docstrings_of(kind):
    public = (name for name in dir(kind) if not name.startswith("_"))
    return {name: inspect.getdoc(getattr(kind, name)) or "" for name in public}


@pytest.mark.parametrize("kind", [Run, Store])
def test_each_member_has_a_docstring(kind):
    assert [name for name, text in docstrings_of(kind).items() if not text] == []


def test_a_member_of_store_names_its_readers_before_its_first_clause():
    for name, text in docstrings_of(Store).items():
        before_clauses = re.split(r"\b[A-Z]{3}-[A-Z]+", text)[0]
        assert "for authors of stores" in before_clauses.lower(), name
