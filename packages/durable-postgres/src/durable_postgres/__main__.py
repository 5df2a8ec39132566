"""`python -m durable_postgres schema`: prints the schema, for a role that may create it."""

import argparse
import sys

from durable_core.backend.commands import CommandParser
from durable_core.errors import DurableError
from durable_postgres._schema import printed, printed_for_coordinator


def main(arguments: list[str]) -> int:
    """Runs the command, and returns its exit code."""
    options = _parser().parse_args(arguments)
    try:
        if options.on_coordinator:
            print(printed_for_coordinator(options.name))
        elif options.layout:
            print(printed(options.name, layout=options.layout))
        else:
            print(printed(options.name, partitions=options.partitions))
    except DurableError as error:
        print(error, file=sys.stderr)
        return 2
    return 0


def _parser() -> CommandParser:
    parser = CommandParser(prog="python -m durable_postgres")
    about = "print the SQL that creates or upgrades a schema"
    schema = parser.add_subparsers(required=True, dest="command").add_parser(
        "schema", help=about, description=about, allow_abbrev=False
    )
    schema.add_argument(
        "name",
        metavar="NAME",
        nargs="?",
        type=_schema_name,
        default="public",
        help="the schema (default: public)",
    )
    variants = schema.add_mutually_exclusive_group()
    variants.add_argument(
        "partitions",
        metavar="PARTITIONS",
        nargs="?",
        type=_count,
        default=0,
        help="the number of partitions of each large table (default: none)",
    )
    variants.add_argument(
        "--layout",
        choices=["citus"],
        help="distribute the tables by workflow, also those of an existing or a restored store",
    )
    variants.add_argument(
        "--on-coordinator",
        action="store_true",
        help="on Citus, make transactional steps atomic for a store that stays undistributed",
    )
    return parser


def _schema_name(text: str) -> str:
    """Refuses an address, whose password would otherwise become part of the schema's name."""
    if "://" in text or "password=" in text:
        raise argparse.ArgumentTypeError(
            "must be the name of a schema, not an address: pipe the output into `psql ADDRESS`"
        )
    return text


def _count(text: str) -> int:
    if not text.isdecimal():
        raise argparse.ArgumentTypeError(f"must be a whole number, not {text!r}")
    return int(text)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
