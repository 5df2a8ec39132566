"""Source that names one of our modules in a string names one that exists.

Such a string is compared with a frame or looked up in `sys.modules`, so after a rename it would
miss without an error.
"""

import ast
import re
from pathlib import Path

import pytest

from durable_flow._former_paths import _HOMES as FORMER_PATHS

ROOT = Path(__file__).parents[2]
SOURCES = {
    ".".join(file.relative_to(source).with_suffix("").parts).removesuffix(".__init__"): file
    for source in ROOT.glob("packages/*/src")
    for file in source.rglob("*.py")
}
DOTTED = re.compile(r"(durable_[a-z]+(?:\.\w+)+)(?:\.\*?|:(\w+))?")

NO_MODULES = {
    "durable_console.app",  # keys of click's context
    "durable_console.typed",
    "durable_console.audit",  # loggers
    "durable_core.witness",
    "durable_postgres.effect",  # as records name an exception
    "durable_core.client.answer_types",  # as pickles name a class
    *FORMER_PATHS,
}

STALE = """\
These strings name what is gone. Update them. A released kit or store has them too, and admits later
versions of core and flow: if one of those names it, keep the name.

{}"""


def named_in(code):
    """Yields each dotted path, with the names that the code expects in it."""
    for node in ast.walk(ast.parse(code)):
        match node:
            case ast.Constant(str(text)) if found := DOTTED.fullmatch(text):
                yield found[1], [found[2]] if found[2] else []
            case ast.Tuple([ast.Constant(str(module)), *rest]) if is_submodule(module):
                yield module, identifiers(rest)
            case ast.Call(
                ast.Name("getattr"), [ast.Call(args=[ast.Constant(str(module))]), name, *_]
            ) if is_submodule(module):
                yield module, identifiers([name])


def is_submodule(text):
    return "." in text and text in SOURCES


def identifiers(nodes):
    texts = [str(node.value) for node in nodes if isinstance(node, ast.Constant)]
    return [text for text in texts if text.isidentifier() and text not in SOURCES]


def defined_in(module):
    for node in ast.walk(ast.parse(SOURCES[module].read_bytes())):
        match node:
            case ast.FunctionDef(name) | ast.AsyncFunctionDef(name) | ast.ClassDef(name):
                yield name
            case ast.Name(name, ast.Store()) | ast.alias(name):
                yield name


def missing_in(code):
    for path, names in named_in(code):
        module = path
        if path not in SOURCES:  # it may end with a class
            module, _, name = path.rpartition(".")
            names = [name, *names]
        if module not in SOURCES:
            yield path
        else:
            yield from (f"{module}.{name}" for name in names if name not in defined_in(module))


def test_each_module_and_name_in_a_string_exists():
    texts = {module: file.read_text("utf-8") for module, file in SOURCES.items()}
    stale = {
        f"{module}: {path}"
        for module, text in texts.items()
        if '"durable_' in text
        for path in missing_in(text)
        if path not in NO_MODULES
    }
    if stale:
        pytest.fail(STALE.format("\n".join(sorted(stale))), pytrace=False)


@pytest.mark.parametrize(
    ("code", "missing"),
    [
        (
            '"durable_core.keys", "durable_core.errors.GiveUp", "durable_flow.runtime._engine."',
            set(),
        ),
        ('"durable_core.gone"', {"durable_core.gone"}),
        ('"durable_core.gone.deeper"', {"durable_core.gone.deeper"}),
        ('"durable_core.keys:gone"', {"durable_core.keys.gone"}),
        ('("durable_core.keys", "check_name", "gone")', {"durable_core.keys.gone"}),
        ('getattr(sys.modules.get("durable_core.keys"), "gone", None)', {"durable_core.keys.gone"}),
    ],
)
def test_a_rename_is_found(code, missing):
    assert set(missing_in(code)) == missing
