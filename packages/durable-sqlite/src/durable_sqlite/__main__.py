"""`python -m durable_sqlite`: for applications that manage the schema themselves."""

import argparse
import os
import sqlite3
import sys

from durable_core.backend.commands import CommandParser
from durable_core.errors import DurableError, Misconfigured
from durable_sqlite import _access, _schema
from durable_sqlite._connection import BUSY_TIMEOUT
from durable_sqlite._file import Options, open_file
from durable_sqlite._mounts import PlaceCheck


def main(arguments: list[str]) -> int:
    """Runs a command, and returns the exit code."""
    options = _parser().parse_args(arguments)
    try:
        if options.command == "schema":
            print(_schema.missing(options.file))
        else:
            _migrate(options.file)
    except (DurableError, sqlite3.Error) as error:
        print(error, file=sys.stderr)
        return 1
    return 0


def _parser() -> CommandParser:
    parser = CommandParser(prog="python -m durable_sqlite")
    commands = parser.add_subparsers(required=True, dest="command")
    about = "print the SQL that a file lacks"
    schema = commands.add_parser("schema", help=about, description=about)
    schema.add_argument(
        "file",
        metavar="FILE",
        nargs="?",
        type=_path,
        help="the database (default: print the whole schema)",
    )
    about = "migrate a file, including one of data format 1"
    migrate = commands.add_parser("migrate", help=about, description=about)
    migrate.add_argument("file", metavar="FILE", type=_path, help="the database, which must exist")
    return parser


def _path(text: str) -> str:
    """Refuses a URL, which would otherwise count as a file that does not exist yet."""
    if "://" in text:
        raise argparse.ArgumentTypeError("must be the path of an SQLite file, not a URL")
    return text


def _migrate(path: str) -> None:
    if not os.path.isfile(path) or not _access.may_write(os.path.realpath(path)):
        raise Misconfigured(f"{path!r} does not exist, or this user may not write to it")
    change = _change(path)
    options = Options(
        "FULL",
        BUSY_TIMEOUT.total_seconds(),
        create=True,
        foreign_keys=False,
        place_check=PlaceCheck(),
    )
    opened = open_file(os.path.realpath(path), options)
    opened.connection.close()
    print(f"{path!r} is up to date: {change}")


def _change(path: str) -> str:
    """Describes what a migration does to a file."""
    try:
        version = _schema.version_of(path)
    except _schema.Unmigrated:
        return f"migrated from data format 1 to schema version {_schema.VERSION}"
    if version == 0:
        return f"created the tables of schema version {_schema.VERSION}"
    if version < _schema.VERSION:
        return f"migrated from schema version {version} to {_schema.VERSION}"
    if _schema.missing(path):
        return "restored the tables of hints"
    return f"it has schema version {version}, and nothing was changed"


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
