"""No message puts a value into a command or after a flag without quoting it for a shell.

People paste such advice, and an id may be a customer's text. Use `command_line`, `shell_option` or
`shell_word`. The stores and the kit also run on cores without those, and use `shlex`.
"""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
PACKAGES = ROOT / "packages"
WITH_HELPERS = ("durable-core", "durable-flow", "durable-console")

VALUE = "\0"  # stands for a value that is not quoted
_PROGRAM = (
    r"(?<![\w.-])(?:durable [a-z]+|python3? -[mc]|manage\.py|pip install"
    r"|psql|redis-cli|sqlite3 -|chmod|chown)"
)
_UP_TO_ITS_END = r"(?:(?![.,:;] )[^`<\n])*?"
_FLAG = r"(?<![\w-])--[a-z][a-z-]*[ =]['\"]?"
UNQUOTED = re.compile(rf"(?:{_PROGRAM}{_UP_TO_ITS_END}|{_FLAG}){VALUE}")

QUOTING = {"command_line", "shell_option", "shell_word", "shlex.quote", "shlex.join"}
FIELD_OF_PERCENT = re.compile(r"%(?:\(\w+\))?[-.\d]*[a-z]")
FIELD_OF_FORMAT = re.compile(r"\{[\w.]*(?:![rs])?\}")

# By the name of the file: how each text begins in which the value needs no quotes.
HARMLESS = {
    # It repeats what the user has typed, and advises nothing with it.
    ("__main__.py", "--only … selects no test"),
    ("application.py", "--app … cannot be loaded"),
    ("listing.py", "--failed contradicts --state …"),
    ("listing.py", "--group is for failures, not for --state …"),
    ("options.py", "--app … is a"),
    ("check.py", "stopped at --limit …"),
    ("_arguments.py", "--option … takes seconds"),
    ("recycling.py", "it has reached --max-runs …"),
    # The value is a number, base64, or one of our own words.
    ("_find.py", "pip install …"),
    ("_open.py", "… is an option of the store"),
    ("_url_checks.py", "… is an option of the store"),
    ("migration.py", " --partitions=…"),
    ("takeover.py", "--takeover-after …s delays no lease"),
    ("runs.py", "to search older runs, add: --after …"),
    ("_schema.py", "have the owner run `python -m durable_postgres schema X… |"),
    ("_schema.py", "python -m durable_postgres schema X…"),
    # It is quoted before.
    ("_format.py", "python -m durable_postgres schema … |"),
    ("copying.py", "  durable queue … …"),
    # It is the name of a thread or a lock.
    ("_guest.py", "durable start by message …"),
    ("_workflow_thread.py", "durable workflow …"),
}


def is_quoted(value: ast.expr) -> bool:
    """Returns whether a value is a constant of its module, or comes from a function that quotes."""
    match value:
        case ast.Name(id=name):
            return name.isupper()
        case ast.Call(func=ast.Attribute(attr="join"), args=[ast.Call(args=[function, _])]):
            if ast.unparse(function) in QUOTING:  # as in `" ".join(map(shell_word, names))`
                return True
    return isinstance(value, ast.Call) and ast.unparse(value.func) in QUOTING


def text_of(node: ast.expr) -> str:
    """Returns the text of an expression, with `X` for a quoted value and `VALUE` for any other."""
    match node:
        case ast.Constant(value=str(text)):
            return FIELD_OF_FORMAT.sub(VALUE, FIELD_OF_PERCENT.sub(VALUE, text.replace(VALUE, "")))
        case ast.JoinedStr(values=parts):
            return "".join(map(text_of, parts))
        case ast.BinOp(left=left, op=ast.Add(), right=right):
            return text_of(left) + text_of(right)
        case ast.FormattedValue(value=value):
            return text_of(value)
        case _:
            return "X" if is_quoted(node) else VALUE


def texts_in(node: ast.AST) -> Iterator[str]:
    """Yields each text but the docstrings, with the arguments of a log call in their places."""
    match node:
        case ast.Expr(value=ast.Constant()):
            return
        case ast.Constant(value=str()) | ast.JoinedStr() | ast.BinOp(op=ast.Add()):
            yield text_of(node)
        case ast.Call(args=[ast.Constant(value=str(text)), *values]) if "%s" in text:
            arguments = map(text_of, values)
            yield FIELD_OF_PERCENT.sub(lambda _: next(arguments, VALUE), text)
            for value in values:
                yield from texts_in(value)
        case _:
            for child in ast.iter_child_nodes(node):
                yield from texts_in(child)


def unquoted_in(source: str) -> list[str]:
    """Returns the texts that have an unquoted value in a command, with `…` for each value."""
    texts = texts_in(ast.parse(source))
    return [text.replace(VALUE, "…") for text in texts if UNQUOTED.search(text)]


def sources() -> list[Path]:
    examples = [path for path in ROOT.glob("examples/**/*.py") if "tests" not in path.parts]
    return [*PACKAGES.glob("*/src/**/*.py"), *examples]


@pytest.mark.parametrize(
    "source",
    [
        'f"see `durable show {line}`"',
        "f\"run durable cancel {shell_word(workflow)} --give-up '{step}'\"",
        '"run durable retry " + workflow',
        '"run durable retry %s" % workflow',
        '"run durable retry {}".format(workflow)',
        'log.info("%s needs a worker with --queue %s", shell_word(name), queue)',
        'f"apply `python -m durable_sqlite schema {path!r}`"',
    ],
)
def test_a_command_that_is_put_together_by_hand_is_found(source: str) -> None:
    assert len(unquoted_in(source)) == 1


@pytest.mark.parametrize(
    "source",
    [
        "f\"see `{command_line('show', line)}`\"",
        'f"`durable show` says why {workflow} waits"',
        'log.info("%s needs a worker with --queue %s", name, shell_word(queue))',
    ],
)
def test_twin_other_advice_is_not_found(source: str) -> None:
    assert unquoted_in(source) == []


def test_each_value_in_an_advised_command_is_quoted() -> None:
    unquoted: list[tuple[str, str]] = []
    used: set[tuple[str, str]] = set()
    for path in sources():
        for text in unquoted_in(path.read_text("utf-8")):
            excuses = {one for one in HARMLESS if one[0] == path.name and text.startswith(one[1])}
            used |= excuses
            if not excuses:
                unquoted.append((path.relative_to(ROOT).as_posix(), text))
    assert unquoted == []
    assert used == HARMLESS, "HARMLESS lists a text that the source does not have"


def test_each_value_in_a_command_on_a_page_is_quoted() -> None:
    def has_unquoted(template: Path) -> bool:
        text = re.sub(r"\{\{[^}]*\|shell_word \}\}", "X", template.read_text("utf-8"))
        return UNQUOTED.search(re.sub(r"\{\{.*?\}\}", VALUE, text)) is not None

    templates = list(PACKAGES.glob("*/src/**/*.html"))
    assert templates
    assert list(filter(has_unquoted, templates)) == []


def test_shlex_quotes_no_id() -> None:
    """It leaves line breaks and terminal escapes as they are."""
    paths = [path for name in WITH_HELPERS for path in PACKAGES.glob(f"{name}/src/**/*.py")]
    quoting = re.compile(r"shlex\.(quote|join)")
    users = {path.name for path in paths if quoting.search(path.read_text("utf-8"))}
    # `copying.py` escapes the bytes of a path itself, and `filters.py` fills in a form.
    assert users == {"_commands.py", "copying.py", "filters.py"}
