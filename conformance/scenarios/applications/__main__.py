"""Tries all pairs of faults on the named applications, or on all, and prints what breaks."""

import argparse
import sys

from conformance.scenarios.applications.sweep import AGENTS, APPLICATIONS, Sweep, application_named

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("names", nargs="*")
parser.add_argument("--pairs", type=int, help="draw only so many in each setting")
options = parser.parse_args()
names = [*(application.name for application in APPLICATIONS), *AGENTS]
if unknown := set(options.names) - set(names):
    parser.error(f"there is no application {', '.join(sorted(unknown))}")

is_broken = False
for application in map(application_named, options.names or names):
    sweep = Sweep(application, options.pairs).run()
    print(f"{application.name}: {len(sweep.breaks)} of {sweep.trials} break a rule", flush=True)
    if application.known_break:
        print(f"  which is known: {application.known_break}")
        continue
    for one in sweep.breaks:
        print(f"  {one}")
    is_broken = is_broken or bool(sweep.breaks)
sys.exit(is_broken)
