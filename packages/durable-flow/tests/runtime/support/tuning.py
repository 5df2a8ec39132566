"""The engine's intervals and bounds, by names that a test may use.

Outside `internals/`, only this module names the engine's private parts.
"""

import pytest

ENGINE = "durable_flow.runtime._engine"

_SETTINGS = {
    # Seconds
    "time_slice": f"{ENGINE}.lane.lane._SLICE",  # after which a pass yields to other tasks
    "poll_interval": f"{ENGINE}.listening.watch._POLL",  # for news while a step runs
    "wait_for_cleanup": f"{ENGINE}.failures.postponed._PATIENCE",  # of another task
    "wait_for_semaphore": f"{ENGINE}.suspension.outside._SLOT",  # that other workflows hold
    "wait_for_timed_out_step": f"{ENGINE}.steps.attempt._STOPPING",  # before it counts as hung
    "stream_interval": "durable_flow.runtime._functions.streams._EVERY",  # between writes of `tell`
    # Counts
    "polls_at_once": f"{ENGINE}.listening.watch._IN_TURN",
    "tasks_of_each": f"{ENGINE}.steps.each._WINDOW",
    "children_without_group": f"{ENGINE}.children.fan_out._MOST_CHILDREN",
    "children_in_sequence": f"{ENGINE}.children.fan_out._IN_SEQUENCE",
    "cleanup_steps": f"{ENGINE}.cancellation.cleanups._MOST_STEPS",
    "cleanup_reads": f"{ENGINE}.cancellation.loaded._MOST_CALLS",
    "shielded_calls": f"{ENGINE}.cancellation.shields._MOST_CALLS",
    "shielded_steps_after_end": f"{ENGINE}.cancellation.shields._MOST_BESIDE",
    "entries_in_stream_page": f"{ENGINE}.added.telling._PAGE",
    "records_of_expensive_replay": f"{ENGINE}.passes.keeping._EXPENSIVE",
    # Stand-ins
    "step_clock": f"{ENGINE}.steps.attempt.time",  # the module `time`, for the attempts of steps
    "is_first_warning": f"{ENGINE}.pass_warnings.is_first",  # the others are not logged
}


@pytest.fixture
def tune(monkeypatch):
    """Changes settings until the test ends: `tune(poll_interval=0.001)`."""

    def change(**values):
        for name, value in values.items():
            monkeypatch.setattr(_SETTINGS[name], value)

    return change
