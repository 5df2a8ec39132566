"""Tries all pairs of faults and all timings on the named applications, or on all.

Prints what breaks a rule.
"""

import argparse
import sys
from dataclasses import replace

from conformance.scenarios.applications import fallbacks
from conformance.scenarios.applications.application import Application
from conformance.scenarios.applications.sweep import (
    AGENTS,
    APPLICATIONS,
    INTERACTIVE,
    Sweep,
    application_named,
)
from conformance.scenarios.applications.timed_sweep import TimedSweep

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("names", nargs="*")
parser.add_argument("--pairs", type=int, help="draw only so many in each setting")
parser.add_argument("--timings", type=int, help="draw only so many for each application")
parser.add_argument("--seed", type=int, default=0, help="draw other timings and further faults")
parser.add_argument("--timed", action="store_true", help="run only with steps that take time")
options = parser.parse_args()
names = [*(application.name for application in (*APPLICATIONS, *INTERACTIVE)), *AGENTS]
if unknown := set(options.names) - set(names):
    parser.error(f"there is no application {', '.join(sorted(unknown))}")


def report(name: str, sweep: Sweep | TimedSweep, known_break: str) -> bool:
    """Prints the result of a sweep, and returns whether it has a break that is not known."""
    print(f"{name}: {len(sweep.breaks)} of {sweep.trials} break a rule", flush=True)
    if known_break:
        print(f"  which is known: {known_break}")
        return False
    for one in sweep.breaks:
        print(f"  {one}")
    return bool(sweep.breaks)


def with_rule_for_pairs(application: Application) -> Application:
    """The first fault can delay a plan B in `except`, which is protected from a later `cancel`."""
    if application.function is not fallbacks.purchase_with_a_plan_b:
        return application
    cleanups = [*application.cleanups, "order_elsewhere"]
    return replace(application, cleanups=cleanups, rule=fallbacks.plan_b_was_due)


is_broken = False
for application in map(application_named, options.names or names):
    if not options.timed and application not in INTERACTIVE:
        sweep = Sweep(with_rule_for_pairs(application), options.pairs).run()
        is_broken |= report(application.name, sweep, application.known_break)
    timed = TimedSweep(application, options.timings, seed=options.seed).run()
    is_broken |= report(f"{application.name}, timed", timed, application.break_when_timed)
sys.exit(is_broken)
