"""Counts work, which load does not change."""

import asyncio
import os
import sys
from collections import Counter
from contextlib import contextmanager

import durable_core
import durable_flow.runtime

# The runtime, with the core on which it is built
FOLDERS = tuple(
    os.path.dirname(one.__file__) + os.sep for one in (durable_core, durable_flow.runtime)
)

# Below it are only the frames of the event loop and of pytest.
_CALLBACK_OF_LOOP = asyncio.Handle._run.__code__


def is_in_heartbeat(frame):
    """The heartbeat ticks by real time."""
    while frame is not None and frame.f_code is not _CALLBACK_OF_LOOP:
        if frame.f_code.co_name == "_send_heartbeats":
            return True
        frame = frame.f_back
    return False


@contextmanager
def counting_calls():
    """Yields a counter of the frames of the runtime that are entered or resumed, by function."""
    calls = Counter()

    def note(frame, event, _):
        code = frame.f_code
        if event == "call" and code.co_filename.startswith(FOLDERS) and not is_in_heartbeat(frame):
            calls[code.co_qualname] += 1

    profile = sys.getprofile()
    sys.setprofile(note)
    try:
        yield calls
    finally:
        sys.setprofile(profile)
