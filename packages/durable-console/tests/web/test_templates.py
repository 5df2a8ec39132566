"""The templates stay readable: their lines are short, and Python makes the decisions."""

import re
import tomllib
from pathlib import Path

import pytest
from jinja2 import TemplateSyntaxError, nodes

from durable_console._web.pages import environment

SETTINGS = tomllib.loads((Path(__file__).parents[4] / "pyproject.toml").read_text("utf-8"))
JINJA = environment()
SOURCES = {name: JINJA.loader.get_source(JINJA, name)[0] for name in JINJA.list_templates()}
QUERIES = {"select", "selectattr", "reject", "rejectattr", "map", "groupby"}


def is_decision(node):
    """A template may ask for a flag, or compare with a constant."""
    match node:
        case nodes.Operand():
            return node.op not in ("eq", "ne") or not isinstance(node.expr, nodes.Const)
        case nodes.Filter():
            return node.name in QUERIES
        case _:
            return isinstance(node, nodes.BinExpr | nodes.Slice)


@pytest.mark.parametrize("name", SOURCES)
def test_no_line_is_longer_than_one_of_python(name):
    most = SETTINGS["tool"]["ruff"]["line-length"]
    assert [line for line in SOURCES[name].splitlines() if len(line) > most] == []


@pytest.mark.parametrize("name", SOURCES)
def test_a_template_neither_computes_nor_combines_conditions(name):
    found = filter(is_decision, JINJA.parse(SOURCES[name]).find_all(nodes.Node))
    assert list(found) == [], "move these to _web/presenters/"


@pytest.mark.parametrize("name", SOURCES)
def test_each_section_has_an_id_by_which_a_refresh_recognizes_it(name):
    tags = re.findall(r'<(?:section|details|div class="entry)[^>]*>', SOURCES[name])
    assert [tag for tag in tags if ' id="' not in tag] == []


@pytest.mark.parametrize("name", SOURCES)
def test_each_form_says_what_its_page_has_shown(name):
    calls = JINJA.parse(SOURCES[name]).find_all(nodes.Call)
    for call in calls:
        if isinstance(call.node, nodes.Name) and call.node.name == "post":
            assert "seen" in [keyword.key for keyword in call.kwargs], f"line {call.lineno}"
    # a start has no item yet, and a confirmation sends the digest of what it shows
    if name not in ("forms.html", "start.html", "bulk.html", "confirm.html"):
        assert 'method="post"' not in SOURCES[name], "use the macro `post`"


def test_indentation_and_joined_lines_add_nothing_to_a_page_and_take_nothing_from_a_value():
    template = JINJA.from_string("<pre>\\\n  {{ value }}\\\n</pre>\n  <p>")
    assert template.render(value=" a\\\n  <b>") == "<pre> a\\\n  &lt;b&gt;</pre>\n<p>"


def test_an_error_after_joined_lines_has_its_own_line_number():
    with pytest.raises(TemplateSyntaxError) as raised:
        JINJA.from_string("a\\\nb\\\n{{ ) }}")
    assert raised.value.lineno == 3
