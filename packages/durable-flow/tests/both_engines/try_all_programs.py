"""Each program with a fault at each store call. pytest runs this file only if it is named."""

# ruff: noqa: F811 - `trial` is a fixture

import pytest
from fault_sweeps import CASES, check_crashes_and_hand_overs, check_lost_calls, trial  # noqa: F401 - a fixture

pytestmark = pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")


@pytest.mark.parametrize(("name", "fails"), CASES)
async def test_it_ends_as_under_flow_after_a_crash_or_a_hand_over_at_any_store_call(
    trial, name, fails
):
    await check_crashes_and_hand_overs(trial, name, fails)


@pytest.mark.parametrize(("name", "fails"), CASES)
async def test_a_lost_request_or_reply_changes_nothing(trial, name, fails):
    await check_lost_calls(trial, name, fails)
