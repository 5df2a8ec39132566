"""The demo's output."""

import os
import shlex
import shutil
import sys
import sysconfig
from collections import Counter
from collections.abc import Callable

from examples.payments.batch import WORKERS, Batch, Done
from examples.payments.books import faults
from examples.payments.fleet import Fleet

AFTERMATH = {
    "shipped": "paid, approved, settled, shipped",
    "declined": "card declined; stock released",
    "rejected": "approval denied; refunded, stock released",
    "expired": "approval timed out; refunded, stock released",
}


def console_command(store: str) -> str:
    """Return a command that opens the console on a store, without relying on the PATH."""
    if installed := shutil.which("durable", path=sysconfig.get_path("scripts")):
        return shlex.join([installed, "console", store])
    uv = os.environ.get("UV", "uv")  # `uv run` sets it to its own path
    return shlex.join([uv, "run", "--package", "durable-console", "durable", "console", store])


def announce(batch: Batch) -> None:
    """Print what is about to run, and where to look at it."""
    print(f"{batch.orders} orders, {WORKERS} workers, seed {batch.seed}")
    print("Workers are killed and the gateway fails on purpose. The tracebacks go to:")
    print(f"  {batch.log.name}")
    print("See the workflows in a browser, now or later:")
    print(f"  {console_command(batch.store)}\n", flush=True)


def shown(batch: Batch) -> Callable[[dict[str, str], Fleet], None]:
    """Return a callback that prints the progress, in place on a terminal."""
    end = "\r" if sys.stdout.isatty() else "\n"
    last = ""

    def show(outcomes: dict[str, str], workers: Fleet) -> None:
        nonlocal last
        done, width = len(outcomes), 30
        bar = "#" * (width * done // batch.orders)
        orders = f"{done:3} of {batch.orders} orders"
        line = f"  [{bar:.<{width}}] {orders}, {workers.kills:2} workers killed"
        if line != last:
            print(line, end=end, flush=True)
        last = line

    return show


def reported(done: Done) -> bool:
    """Print the outcomes and the audit, and return whether the books balance."""
    outcomes = Counter(done.books.outcomes.values())
    if sys.stdout.isatty():
        print()  # keeps the last line of progress
    print(f"\n{'outcome':<10} {'orders':>6}")
    for outcome, count in outcomes.most_common():
        print(f"{outcome:<10.10} {count:>6}   {AFTERMATH.get(outcome, outcome)}")
    orders = len(done.books.plans)
    print(
        f"\n{done.kills} workers were killed; {done.passes} passes completed {orders} orders in "
        f"{done.seconds:.0f} seconds."
    )
    print(f"Idempotency keys deduplicated {done.books.ledger.repeats} requests to the gateway.\n")
    found = faults(done.books)
    for promise, wrong in found.items():
        print(f"  {'FAILED' if wrong else 'ok':<8} {promise}")
        for what in wrong[:10]:
            print(f"{'':11}{what}")
    balanced = not any(found.values())
    print("\nThe books balance." if balanced else "\nTHE BOOKS DO NOT BALANCE.")
    return balanced
