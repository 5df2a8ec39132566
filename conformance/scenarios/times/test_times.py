"""Each promise about time holds beside each other feature."""

import pytest

from conformance.scenarios.programs import virtual_time
from conformance.scenarios.times.pairs import PAIRS, crossed
from conformance.scenarios.times.promises import PROMISES, slot_behind_a_cancelled_step
from conformance.scenarios.times.surroundings import SURROUNDINGS, alone
from conformance.scenarios.times.trial import Trial

# The main promises meet every surrounding in each run, and their variants only a few.
MAIN = "backoff worker_* sleep timeout_of_a_wait deadline_in_a_backoff rate_a_second slots"
QUICK = crossed(MAIN, "*") | crossed("*", "alone own_limit job_with_a_key cancel_in_a_shield")
CASES = [
    pytest.param(*pair, marks=() if pair in QUICK else pytest.mark.slow) for pair in sorted(PAIRS)
]


def run_trial(promise, surrounding):
    async def run():
        await Trial().run(promise, surrounding)

    with virtual_time.virtual_time(seed=0) as runner:
        runner.run(run())


@pytest.mark.parametrize(("promise", "surrounding"), CASES)
def test_the_promise_holds(promise, surrounding, monkeypatch):
    monkeypatch.setattr(virtual_time, "_LONGEST", 8000)  # the default policy takes 107 minutes
    run_trial(PROMISES[promise], SURROUNDINGS[surrounding])


def test_a_cleanup_gets_the_slot_behind_a_cancelled_step():
    run_trial(slot_behind_a_cancelled_step, alone)
