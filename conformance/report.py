"""Prints what the repository's own stores keep, as a Markdown table.

Run `python -m conformance.report [STORE …]`.
"""

import argparse
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from conformance.harnesses.memory import MemoryHarness, SplitMemoryHarness
from conformance.harnesses.postgres import PostgresHarness
from conformance.harnesses.redis import RedisHarness, RedisStreamHarness
from conformance.harnesses.sqlite import SplitSqliteHarness, SqliteHarness
from durable_conformance import Report, check
from durable_conformance._runner.report import to_markdown
from durable_conformance.harness import AnyHarness

GAPS: Final = Path(__file__).with_name("gaps.toml")
STORES: Final[Mapping[str, type[AnyHarness]]] = {
    harness.title(): harness
    for harness in (
        *(MemoryHarness, SplitMemoryHarness, SqliteHarness, SplitSqliteHarness),
        *(PostgresHarness, RedisHarness, RedisStreamHarness),
    )
}


def main() -> None:
    """Run the stores that are named, or all, and print the table."""
    parser = argparse.ArgumentParser(prog="python -m conformance.report", description=__doc__)
    parser.add_argument(
        "stores", nargs="*", metavar="STORE", help=f"one of {', '.join(map(repr, STORES))}"
    )
    reports = list[Report]()
    for name in parser.parse_args().stores or STORES:
        reports.append(check(STORES[name], gaps=GAPS))
        print(reports[-1], file=sys.stderr, flush=True)
    print(to_markdown(reports))


if __name__ == "__main__":
    main()
