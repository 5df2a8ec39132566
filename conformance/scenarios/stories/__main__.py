"""Runs stories with a stall at each call to the store. Exits with 1 if one goes wrong."""

import argparse
import gc
import sys
import time
from collections import Counter

from conformance.scenarios.stories.disturbances import Crash, Stall
from conformance.scenarios.stories.library import STORIES
from conformance.scenarios.stories.search import Trial, try_at_random, try_everywhere
from conformance.scenarios.stories.story import Setup, Story


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser("python -m conformance.scenarios.stories", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="STORY", help="only these stories")
    parser.add_argument("--setup", type=Setup, choices=list(Setup), help="only this setup")
    parser.add_argument("--trace", action="store_true", help="list the calls of a wrong run")
    instead = parser.add_mutually_exclusive_group()
    instead.add_argument("--crash", action="store_true", help="kill the worker at each call")
    instead.add_argument("--random", type=int, metavar="N", help="make N runs with random stalls")
    options = parser.parse_args()
    if unknown := set(options.names) - set(STORIES):
        parser.error(f"no story is called {min(unknown)}: choose from {', '.join(STORIES)}")
    return options


def search(story: Story, setup: Setup, options: argparse.Namespace) -> list[Trial]:
    if options.random:
        return list(try_at_random(story, setup, range(options.random)))
    return list(try_everywhere(story, setup, Crash if options.crash else Stall))


def main() -> int:
    options = parse_options()
    gc.freeze()  # for speed
    runs = wrong_runs = 0
    excused = Counter[str]()
    for name in options.names or STORIES:
        for setup in STORIES[name].setups:
            if options.setup not in (None, setup):
                continue
            trials = search(STORIES[name], setup, options)
            wrong = [trial for trial in trials if trial.is_wrong]
            heading = f"{name}, {setup}: {len(wrong)} of {len(trials)} runs are wrong"
            print(heading, *wrong[:3], sep="\n    ", flush=True)
            if wrong and options.trace:
                print(*wrong[0].disturbance.points, sep="\n")
            runs += len(trials)
            wrong_runs += len(wrong)
            excused.update(trial.limitation for trial in trials if trial.limitation)
    for limitation, count in excused.items():
        print(f"{count} runs met the known limitation: {limitation}")
    print(f"{wrong_runs} of {runs} runs are wrong ({time.process_time():.0f} s of CPU)")
    return 1 if wrong_runs else 0


if __name__ == "__main__":
    sys.exit(main())
