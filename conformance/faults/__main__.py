"""Run it: `python -m conformance.faults sqlite --minutes 20 --seed 7`."""

import argparse
import asyncio
import logging
import shutil
import signal
import sys
import tempfile
import traceback
from pathlib import Path
from typing import Final

from conformance.compatibility.releases import SUPPORTED
from conformance.faults.drive import Corrupt, ran
from conformance.faults.faults import faults_of
from conformance.faults.places import PLACES
from conformance.faults.plan import Plan

MOST: Final = 20
"""So much of what is wrong is printed."""

LOGS: Final = "The workers' log and the times of the faults are in"


def main(arguments: list[str]) -> int:
    """Run, and give the exit code: 0 for all right, 1 for something wrong, 2 for not judged."""
    parser = argparse.ArgumentParser(prog="python -m conformance.faults", description=__doc__)
    parser.add_argument("store", choices=PLACES)
    parser.add_argument(
        "--minutes", type=float, default=1, help="for how long something breaks (1)"
    )
    parser.add_argument(
        "--seed", type=int, default=1, help="decides the transfers and the faults (1)"
    )
    parser.add_argument(
        "--only",
        default="",
        metavar="FAULT,FAULT",
        help="only these; otherwise all that the store can have",
    )
    parser.add_argument(
        "--mixed", action="store_true", help="add a worker of the oldest supported release"
    )
    options = parser.parse_args(arguments)
    named: list[str] = options.only.split(",") if options.only else []
    known = [name for lane in faults_of(options.store, named) for name in lane]
    beside = SUPPORTED[0] if options.mixed else None
    only = named or known
    if unknown := set(only) - set(known):
        parser.error(
            f"{', '.join(sorted(unknown))}: on {options.store} there are {', '.join(known)}"
        )
    # so that servers and disks are removed
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    logging.disable()  # drivers say a lot about a server that is away
    room = Path(tempfile.mkdtemp(prefix="durable-faults-"))
    plan = Plan(options.store, options.seed, options.minutes * 60, tuple(only), beside=beside)
    try:
        report = asyncio.run(ran(plan, room))
    except Corrupt as damage:
        traceback.print_exc()
        print(f"RED: the run broke off, and {damage}. {LOGS} {room}")
        return 1
    except Exception:
        traceback.print_exc()
        print(f"NOT JUDGED: the run broke off, for the reason above. {LOGS} {room}")
        return 2
    print(report)
    if not report.faults and not report.unproved:
        shutil.rmtree(room)
        return 0
    print(*report.faults[:MOST], *report.unproved, f"{LOGS} {room}", sep="\n")
    return 1 if report.faults else 2


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
