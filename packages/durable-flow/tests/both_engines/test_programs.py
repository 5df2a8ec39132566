"""Programs end alike on both engines, after a fault at any store call. The rest is listed.

The faults are tried on programs that differ in shape. `try_all_programs.py` tries them on all.
"""

# ruff: noqa: F811 - `trial` is a fixture

import pytest
from fault_sweeps import CASES, DIFFERENCES, check_crashes_and_hand_overs, check_lost_calls, trial  # noqa: F401 - a fixture
from handing_over import Fault

import durable_core as core
import durable_flow.runtime as flow
from durable_core import keys

pytestmark = pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")

# Where only core's engine records a caught exception: before the function returns, and after a
# repetition of the step has succeeded
ONLY_IN_CORE = {
    "collecting_beside_a_wait {'check': 99}": ["again:1:check"],
    "loop_with_one_name {'ship': 1}": ["again:1:ship"],
    "gather_in_a_retry_loop {'flight': 1}": ["again:1:flight"],
    "gather_in_a_retry_loop {'hotel': 1}": ["again:1:hotel"],
    "gather_in_a_retry_loop {'flight': 1, 'hotel': 1}": ["again:1:flight", "again:1:hotel"],
    "gather_in_a_retry_loop {'flight': 2, 'hotel': 1}": [
        "again:1:flight",
        "again:2:flight",
        "again:1:hotel",
    ],
}

_QUICK = [
    "saga_with_retries {'ship': 99, 'refund': 1}",
    "dunning {'charge': 2}",
    "gather_in_a_retry_loop {'flight': 1, 'hotel': 1}",
    "failure_beside_a_backoff {'card': 1, 'seat': 1}",
]
_SLOW = [
    *DIFFERENCES,
    "reservation {}",
    "reservation {'stock': 99}",
    "early_answer {'charge': 1}",
    "saga {'ship': 99, 'undo charge': 1}",
    "approval_too_late {}",
    "corrected_signal {}",
    "subscription {'bill 1': 1}",
    "inbox_consumer {}",
    "fan_out_collecting {'b': 1}",
    "loop_with_one_name {'ship': 1}",
    "http {'fetch': 1}",
    "database_in_a_thread {'insert': 1}",
    "patched_before_and_behind {}",
]
_BY_ID = {case.id: case for case in CASES}
SWEPT = [
    *(_BY_ID[one] for one in _QUICK),
    *(pytest.param(*_BY_ID[one].values, id=one, marks=pytest.mark.slow) for one in _SLOW),
]


@pytest.mark.slow
@pytest.mark.parametrize(("name", "fails"), SWEPT)
async def test_it_ends_as_under_flow_after_a_crash_or_a_hand_over_at_any_store_call(
    trial, name, fails
):
    await check_crashes_and_hand_overs(trial, name, fails)


@pytest.mark.parametrize(("name", "fails"), SWEPT)
async def test_a_lost_request_or_reply_changes_nothing(trial, name, fails):
    await check_lost_calls(trial, name, fails)


def comparable(records):
    """Leaves out what jitter and the engine's frames decide, and flow's note of a `finally`."""
    found = {}
    for key, value in records.items():
        if key.startswith((keys.SLEEP, keys.UNTIL, keys.CLOCK)):
            found[key] = type(value)
        elif key.startswith(keys.AGAIN) and value is not None:
            found[key] = {**value, "due": value["due"] is not None, "at": "", "cleanup": None}
        else:
            found[key] = value
    return found


@pytest.mark.parametrize(("name", "fails"), [case for case in CASES if case.id not in DIFFERENCES])
async def test_flow_writes_the_same_records_and_only_adds_markers(trial, name, fails):
    under_core = await trial([core], Fault()).run()
    under_flow = await trial([flow], Fault()).run(client=core)
    assert (under_core.end, under_core.effects) == (under_flow.end, under_flow.effects)

    ours, theirs = comparable(under_core.records), comparable(under_flow.records)
    for own in ONLY_IN_CORE.get(f"{name} {fails}", ()):
        del ours[own]

    assert ours == {key: theirs.get(key, "missing") for key in ours}
    assert all(key.startswith((keys.LIFE, keys.BEGAN)) for key in theirs.keys() - ours.keys())
