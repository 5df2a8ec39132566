"""The engine's intervals and bounds, by names that a test may use.

Outside `internals/`, only this module names the engine's private parts.
"""

import pytest

from durable_core import _seam

ENGINE = "durable_core._engine"

_SETTINGS = {
    # Seconds
    "time_slice": f"{ENGINE}.lane.lane._SLICE",  # after which a pass yields to other tasks
    "poll_interval": f"{ENGINE}.listening.listening._POLL",  # for news while a step runs
    "wait_for_cleanup": f"{ENGINE}.failures.postponed._PATIENCE",  # of another task
    "wait_for_semaphore": f"{ENGINE}.suspension.outside._SLOT",  # that other workflows hold
    "wait_for_timed_out_step": f"{ENGINE}.steps.attempt._STOPPING",  # before it counts as hung
    "stream_interval": "durable_core._functions.streams._EVERY",  # between writes of `tell`
    # Counts
    "polls_at_once": "durable_core._records.watch._IN_TURN",
    "tasks_of_each": f"{ENGINE}.steps.each._WINDOW",
    "children_without_group": "durable_core._children.fan_out._MOST_CHILDREN",
    "children_in_sequence": "durable_core._children.fan_out._IN_SEQUENCE",
    "cleanup_steps": f"{ENGINE}.cancellation.cleanups._MOST_STEPS",
    "cleanup_reads": f"{ENGINE}.cancellation.loaded._MOST_CALLS",
    "shielded_calls": f"{ENGINE}.cancellation.shields._MOST_CALLS",
    "shielded_steps_after_end": f"{ENGINE}.cancellation.shields._MOST_BESIDE",
    "entries_in_stream_page": "durable_core._records.telling._PAGE",
    "records_of_expensive_replay": "durable_core._records.kept._EXPENSIVE",
    # Stand-ins
    "step_clock": f"{ENGINE}.steps.attempt.time",  # the module `time`, for the attempts of steps
    "is_first_unasked": "durable_core._records.unasked.is_first",  # the others are not logged
}
_OF_KERNEL = {
    "cleanup_reads": "durable_core._kernel.machine.cancellation._MOST_SPARED",
    "cleanup_steps": "durable_core._kernel.machine.cancellation._MOST_SPARED",
    "shielded_calls": "durable_core._kernel.machine.cancellation._MOST_SPARED",
    "shielded_steps_after_end": "durable_core._kernel.machine.cancellation._MOST_SPARED",
    "wait_for_timed_out_step": "durable_core._steps.overruns._STOPPING",
    "step_clock": "durable_core._kernel.driver.attempt.time",
    "poll_interval": "durable_core._kernel.driver.listening._POLL",
}


@pytest.fixture
def tune(monkeypatch):
    """Changes settings until the test ends: `tune(poll_interval=0.001)`."""

    def change(**values):
        for name, value in values.items():
            monkeypatch.setattr(_SETTINGS[name], value)
            if name in _OF_KERNEL and _seam.new_engine is not None:
                monkeypatch.setattr(_OF_KERNEL[name], value)

    return change
