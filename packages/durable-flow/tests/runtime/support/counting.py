"""Counts work, which load does not change."""

import os
import sys
from collections import Counter
from contextlib import contextmanager

import durable_core

CORE = os.path.dirname(durable_core.__file__) + os.sep


def is_in_heartbeat(frame):
    """The heartbeat ticks by real time."""
    while frame is not None and frame.f_code.co_name != "_send_heartbeats":
        frame = frame.f_back
    return frame is not None


@contextmanager
def counting_calls():
    """Yields a counter of the frames of core that are entered or resumed, by function."""
    calls = Counter()

    def note(frame, event, _):
        code = frame.f_code
        if event == "call" and code.co_filename.startswith(CORE) and not is_in_heartbeat(frame):
            calls[code.co_qualname] += 1

    profile = sys.getprofile()
    sys.setprofile(note)
    try:
        yield calls
    finally:
        sys.setprofile(profile)
