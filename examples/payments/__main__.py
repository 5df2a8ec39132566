"""Run the shop: `python -m examples.payments`."""

import argparse
import asyncio
import secrets
import sys
import tempfile
from pathlib import Path

from examples.payments.batch import Batch, ran
from examples.payments.report import announce, reported, shown
from examples.payments.stock import SCHEMES


def main(arguments: list[str]) -> int:
    """Run a batch, and return the exit code: zero if the books balance."""
    parser = argparse.ArgumentParser(
        prog="python -m examples.payments", description="Process orders while workers are killed."
    )
    parser.add_argument("--store", metavar="URL", help="the store (default: a new SQLite file)")
    parser.add_argument("--orders", type=int, default=60, help="the number of orders (default: 60)")
    parser.add_argument(
        "--seed",
        type=int,
        default=secrets.randbelow(2**32),
        help="the random seed for the orders and the gateway's faults",
    )
    options = parser.parse_args(arguments)
    if options.store and options.store.partition(":")[0] not in SCHEMES:
        parser.error(f"--store must have one of these schemes: {', '.join(SCHEMES)}")
    # The log and the default store are kept for inspection.
    kept = Path(tempfile.mkdtemp(prefix="shop-"))
    store = options.store or f"sqlite:///{kept / 'shop.db'}"
    with (
        tempfile.TemporaryDirectory(prefix="payments-") as room,
        (kept / "shop.log").open("ab") as log,
    ):
        batch = Batch(store, Path(room, "gateway.db"), options.orders, options.seed, log)
        announce(batch)
        try:
            return 0 if reported(asyncio.run(ran(batch, shown(batch)))) else 1
        except KeyboardInterrupt:
            return 130


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
