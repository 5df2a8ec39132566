"""`python -m durable_postgres schema [NAME] [PARTITIONS]` prints the schema, for a role that may
create it.

NAME is `public` where it is not given; PARTITIONS is the number of partitions of each large table.

On Citus, `--layout=citus` distributes the tables by workflow, also those of an existing store
or of a restored dump.
`--on-coordinator` makes transactional steps atomic for an existing store that stays undistributed.
"""

from __future__ import annotations

import sys

from durable_core.errors import Misconfigured
from durable_postgres._schema import printed, printed_for_coordinator

_USAGE = (
    "usage: python -m durable_postgres schema [NAME] "
    "[PARTITIONS | --layout=citus | --on-coordinator]"
)


def main(arguments: list[str]) -> int:
    """Prints the schema, or the usage."""
    match arguments:
        case ["schema"]:
            print(printed())
        case ["schema", *names, "--layout=citus"] | ["schema", *names, "--layout", "citus"] if (
            len(names) <= 1
        ):
            try:
                print(printed(*names, layout="citus"))
            except Misconfigured as error:
                print(error, file=sys.stderr)
                return 2
        case ["schema", *names, "--on-coordinator"] if len(names) <= 1:
            print(printed_for_coordinator(*names))
        case ["schema", name] if not name.startswith("--"):
            print(printed(name))
        case ["schema", name, partitions] if partitions.isdigit():
            print(printed(name, partitions=int(partitions)))
        case _:
            print(_USAGE, file=sys.stderr)
            return 2
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
