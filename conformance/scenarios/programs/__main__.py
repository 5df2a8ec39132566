"""Checks the programs of many seeds, and exits with 1 if one of them goes wrong."""

import argparse
import gc
import logging
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

from conformance.scenarios.conftest import HARNESSES, Started
from conformance.scenarios.place import Place
from conformance.scenarios.programs.comparison import check, check_in_real_time
from conformance.scenarios.programs.generator import generate

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("programs", type=int)
parser.add_argument("--first", type=int, default=0, help="the first seed")
parser.add_argument("--asks", action="store_true", help="some steps ask an entity instead")
parser.add_argument("--sends", action="store_true", help="some steps send a message instead")
parser.add_argument("--unchanged", action="store_true", help="no deploy changes a step")
parser.add_argument("--store", choices=HARNESSES, help="run brief programs on it, in real time")
arguments = parser.parse_args()
logging.disable()
sys.unraisablehook = lambda _: None  # a branch that a race left behind may be collected
gc.freeze()  # the engine may collect garbage

wrong = 0
with ExitStack() as exits:
    started = Started(exits)
    for seed in range(arguments.first, arguments.first + arguments.programs):
        program = generate(
            seed, is_brief=bool(arguments.store), has_asks=arguments.asks, has_sends=arguments.sends
        )
        program = program.unchanged() if arguments.unchanged else program
        try:
            if arguments.store:
                folder = Path(exits.enter_context(tempfile.TemporaryDirectory()))
                check_in_real_time(program, Place.fresh(*started.given(arguments.store), folder))
            else:
                check(program)
        except AssertionError as error:
            wrong += 1
            print(error, flush=True)
print(f"{wrong} of {arguments.programs} wrong")
sys.exit(wrong > 0)
