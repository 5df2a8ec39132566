"""Which steps of the last noted hold-up still keep a cancelled workflow from ending."""

import pytest

from durable_core import keys
from durable_flow.runtime.history._cancellation import GIVE_UP, HoldUp, open_hold_up

NOTED = {
    GIVE_UP + "1": "refund",  # the pass had seen this request
    "life:held-up:1": HoldUp(("refund", "unlock"), "final", requests=1).as_record(),
}


@pytest.mark.parametrize(
    ("later", "steps"),
    [
        ({}, ("refund", "unlock")),
        ({"refund": None}, ("unlock",)),
        ({GIVE_UP + "2": "unlock"}, ("refund",)),
    ],
)
def test_a_step_that_has_since_ended_or_was_given_up_is_left_out(later, steps):
    assert open_hold_up(NOTED | later) == HoldUp(steps, "final", requests=1)


@pytest.mark.parametrize("later", [{"refund": None, GIVE_UP + "2": "unlock"}, {keys.OUTCOME: None}])
def test_nothing_is_held_up_without_an_open_step_or_after_the_end(later):
    assert open_hold_up(NOTED | later) is None
