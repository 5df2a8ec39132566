"""Promises about time hold beside other features."""

import pytest

from conformance.scenarios.programs import virtual_time
from conformance.scenarios.times.pairs import PAIRS, crossed
from conformance.scenarios.times.promises import PROMISES, slot_behind_a_cancelled_step
from conformance.scenarios.times.surroundings import SURROUNDINGS, alone
from conformance.scenarios.times.trial import Trial

# In the quick tier, each promise and each surrounding appears. `try_every_pair.py` has all pairs.
QUICK = crossed("backoff", "*") | crossed("*", "alone job_with_a_key")
MAIN = "worker_backoff sleep timeout_of_a_wait deadline_in_a_backoff rate_a_second slots"
SLOW = crossed(MAIN, "*") | crossed("*", "cancel_in_a_shield")
CASES = [
    pytest.param(*pair, marks=() if pair in QUICK else pytest.mark.slow)
    for pair in sorted(PAIRS & (QUICK | SLOW))
]


def run_trial(promise, surrounding):
    async def run():
        await Trial().run(promise, surrounding)

    with virtual_time.virtual_time(seed=0) as runner:
        runner.run(run())


def check_pair(promise, surrounding, monkeypatch):
    monkeypatch.setattr(virtual_time, "_LONGEST", 8000)  # the default policy takes 107 minutes
    run_trial(PROMISES[promise], SURROUNDINGS[surrounding])


@pytest.mark.parametrize(("promise", "surrounding"), CASES)
def test_the_promise_holds(promise, surrounding, monkeypatch):
    check_pair(promise, surrounding, monkeypatch)


def test_a_cleanup_gets_the_slot_behind_a_cancelled_step():
    run_trial(slot_behind_a_cancelled_step, alone)
