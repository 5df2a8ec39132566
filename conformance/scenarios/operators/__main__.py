"""Plays every command that an operator is offered. Exits with 1 if a move goes wrong."""

import argparse
import gc
import sys
import time
from collections import Counter

from conformance.scenarios.operators.library import FAMILIES
from conformance.scenarios.operators.search import LAST_RESORTS, Fault, Search, shortest_unexcused


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        "python -m conformance.scenarios.operators", description=__doc__
    )
    parser.add_argument("names", nargs="*", metavar="FAMILY", help="only these families")
    parser.add_argument("--depth", type=int, metavar="N", help="play N commands in a row")
    for verb in LAST_RESORTS:
        parser.add_argument(f"--{verb}", action="store_true", help=f"also play `durable {verb}`")
    parser.add_argument("--first", action="store_true", help="leave a family at its first fault")
    parser.add_argument("--trace", action="store_true", help="print what the operator has seen")
    options = parser.parse_args()
    if unknown := set(options.names) - set(FAMILIES):
        parser.error(f"no family is called {min(unknown)}: choose from {', '.join(FAMILIES)}")
    return options


def print_trace(fault: Fault) -> None:
    for move in fault.move.way:
        if move is fault.move:
            print(*move.before.shown.values(), sep="\n")
        print(f"$ {move}", move.reply.text, *move.lines, sep="\n", end="\n\n")


def main() -> int:
    options = parse_options()
    also = [verb for verb in LAST_RESORTS if getattr(options, verb)]
    gc.freeze()  # for speed
    moves = wrong = 0
    excused = Counter[str]()
    for name in options.names or FAMILIES:
        search = Search(FAMILIES[name], options.depth, also)
        faults = []
        for fault in search.faults():
            if fault.limitation:
                excused[fault.limitation] += 1
                continue
            faults.append(fault)
            if options.first:
                break
        print(f"{name}: {len(faults)} faults in {search.moves} moves", flush=True)
        for fault in shortest_unexcused(faults):
            print(f"    {fault}")
            if options.trace:
                print_trace(fault)
        moves += search.moves
        wrong += len(faults)
    for limitation, count in excused.items():
        print(f"{count} moves met the known limitation: {limitation}")
    print(f"{wrong} faults in {moves} moves ({time.process_time():.0f} s of CPU)")
    return 1 if wrong else 0


if __name__ == "__main__":
    sys.exit(main())
