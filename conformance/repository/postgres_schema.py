"""Generates Postgres's `current.sql`: run `python -m conformance.repository.postgres_schema`."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

PACKAGE = Path(__file__).parents[2] / "packages" / "durable-postgres" / "src" / "durable_postgres"
FILE = PACKAGE / "current.sql"

_HEAD = """\
-- The current schema of durable-postgres, for reading: each table, view and function once, as the
-- last migration leaves it. On Citus, the files in citus/ replace some of these functions.
--
-- Generated from migrations/ by `python -m conformance.repository.postgres_schema`. Do not edit it,
-- and do not apply it: it has the marks of the migrations, such as @schema@, and records no
-- version. `python -m durable_postgres schema` prints the SQL to apply.
"""
_DEFINITION = re.compile(r"CREATE (?:OR REPLACE |UNLOGGED )?(TABLE|VIEW|FUNCTION) @schema@\.(\w+)")
_AMENDMENT = re.compile(
    r"(?:ALTER (?:TABLE|FUNCTION)|COMMENT ON \w+|CREATE (?:UNIQUE )?INDEX \w+ ON|INSERT INTO) "
    r"@schema@\.(\w+)"
)
_LITERAL_OR_COMMENT = re.compile(r"\$durable\$.*?\$durable\$|'[^']*'|--[^\n]*", re.DOTALL)


@dataclass(frozen=True)
class Statement:
    """A statement of a migration, with the comment above it."""

    migration: str
    comment: str
    text: str

    def __str__(self) -> str:
        return self.comment + self.text


@dataclass
class SchemaObject:
    """A table, view or function: all its definitions, and what else was done to it."""

    kind: str
    definitions: list[Statement]
    amendments: list[Statement]

    def redefine(self, definition: Statement) -> None:
        """Replaces it. A function loses its settings then, and keeps its comment."""
        self.definitions.append(definition)
        self.amendments = [
            one for one in self.amendments if not one.text.startswith("ALTER FUNCTION")
        ]

    def __str__(self) -> str:
        # The comment of a replacement says only what has changed, so the earlier ones stay.
        first, *later = self.definitions
        parts = [f"-- (from {first.migration})\n", first.comment]
        for definition in later:
            parts += [f"-- (replaced in {definition.migration})\n", definition.comment]
        parts.append(self.definitions[-1].text.replace("CREATE OR REPLACE ", "CREATE ", 1))
        return "".join([*parts, *map(str, self.amendments)])


def migrations() -> dict[str, str]:
    """Returns the text of each migration by the name of its file, in order."""
    files = sorted((PACKAGE / "migrations").glob("*.sql"))
    return {file.name: file.read_text(encoding="utf-8") for file in files}


def render(scripts: dict[str, str]) -> str:
    """Returns the schema that some migrations create.

    Raises: `ValueError` for a kind of statement that it cannot place.
    """
    introductions: list[str] = []
    objects: dict[str, SchemaObject] = {}
    others: list[Statement] = []
    for name, script in scripts.items():
        introduction, _, body = script.partition("\n\n")
        if not all(line.startswith("--") for line in introduction.splitlines()):
            raise ValueError(f"{name} must begin with a comment and an empty line")
        introductions.append(f"-- (from {name})\n{introduction}\n")
        for statement in _statements(name, body):
            _place(statement, objects, others)

    def of_kind(kind: str) -> list[SchemaObject]:
        return [one for one in objects.values() if one.kind == kind]

    sections = [
        _section("Introductions of the migrations", introductions),
        _section("Tables", of_kind("TABLE")),
        _section("Views", of_kind("VIEW")),
        _section("Functions", of_kind("FUNCTION")),
        _section("Privileges, settings and triggers", others),
    ]
    return "\n".join([_HEAD, *sections])


def _section(title: str, entries: Sequence[object]) -> str:
    return "\n".join([f"-- {f' {title}':=>140}\n", *map(str, entries)])


def _statements(migration: str, body: str) -> Iterator[Statement]:
    comment = text = ""
    for line in body.splitlines(keepends=True):
        if not text and line.startswith("--"):
            comment += line
        elif text or line.strip():
            text += line
            if _is_complete(text):
                yield Statement(migration, comment, text)
                comment = text = ""
    if comment or text:
        raise ValueError(f"{migration} does not end with a statement")


def _is_complete(text: str) -> bool:
    if text.startswith("DECLARE"):  # a migration runs as PL/pgSQL, so it may have a block
        return text.endswith("\nEND;\n")
    code = _LITERAL_OR_COMMENT.sub("", text)
    return "$durable$" not in code and code.rstrip().endswith(";")


def _place(statement: Statement, objects: dict[str, SchemaObject], others: list[Statement]) -> None:
    text = statement.text
    if definition := _DEFINITION.match(text):
        kind, name = definition.groups()
        if name in objects:
            objects[name].redefine(statement)
        else:
            objects[name] = SchemaObject(kind, [statement], [])
    elif amendment := _AMENDMENT.match(text):
        objects[amendment[1]].amendments.append(statement)
    elif text.startswith(("REVOKE", "CREATE TRIGGER")):
        others.append(statement)
    elif text.startswith("DECLARE"):
        others.append(replace(statement, text=f"DO $durable$\n{text}$durable$;\n"))
    elif not text.startswith("LOCK TABLE"):  # a lock leaves nothing in the schema
        raise ValueError(f"{statement.migration}: no rule places {text.splitlines()[0]!r}")


if __name__ == "__main__":
    FILE.write_text(render(migrations()), encoding="utf-8")
