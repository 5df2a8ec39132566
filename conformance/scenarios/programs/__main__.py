"""Checks the programs of many seeds, and exits with 1 if one of them goes wrong."""

import argparse
import gc
import logging
import sys

from conformance.scenarios.programs.comparison import check
from conformance.scenarios.programs.generator import generate

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("programs", type=int)
parser.add_argument("--first", type=int, default=0, help="the first seed")
parser.add_argument("--asks", action="store_true", help="some steps ask an entity instead")
arguments = parser.parse_args()
logging.disable()
sys.unraisablehook = lambda _: None  # a branch that a race left behind may be collected
gc.freeze()  # the engine may collect garbage

wrong = 0
for seed in range(arguments.first, arguments.first + arguments.programs):
    try:
        check(generate(seed, has_asks=arguments.asks))
    except AssertionError as error:
        wrong += 1
        print(error, flush=True)
print(f"{wrong} of {arguments.programs} wrong")
sys.exit(wrong > 0)
