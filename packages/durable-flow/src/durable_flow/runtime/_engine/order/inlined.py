"""Special case: a stored timer is named after a task or a frame that Python no longer makes.

    await asyncio.wait_for(poll(run), 60)  # stored: "sleep in poll/poll#1"; now "sleep in poll"
    [await asyncio.sleep(one) for one in pauses]  # stored: "sleep in <listcomp>"

Python 3.11 gave the coroutine of `wait_for` a task, and a comprehension a frame. A replay treats
such a timer like one that a deploy has moved. But the code is unchanged, so the timer is never
gone: a replay that cannot tell which timer is meant fails. Tests: `test_inlined_timers.py`.
"""

from collections import defaultdict
from collections.abc import Mapping
from datetime import datetime

from durable_flow.runtime._engine.lane.lane import Lane
from durable_flow.runtime._engine.lane.timers import Timer, setter_in
from durable_flow.runtime._introspection.tasks import functions_in_wait_for

REFUSAL = (
    "Python 3.11 has recorded this asyncio timer inside `wait_for` or a comprehension, and this "
    "replay cannot tell which timer that is. Finish the workflow on a worker with Python 3.11 and "
    "durable 0.15"
)
_COMPREHENSIONS = ("<listcomp>", "<setcomp>", "<dictcomp>")


def is_inlined(name: str, lane: Lane) -> bool:
    """Returns whether a stored timer name has a comprehension, or a task of `wait_for`."""
    if setter_in(name).endswith(_COMPREHENSIONS):
        return True
    path = name[len(setter_in(name)) :]
    paths = lane.paths()
    for task, own in paths.items():
        for function in functions_in_wait_for(task):
            if path.startswith(stem := f"{own}/{function}#"):
                number = path.removeprefix(stem).partition("/")[0].partition("#")[0]
                # If a task has that path, the application created it, and not `wait_for`.
                return stem + number not in paths.values()
    return False


def inlined_deadlines(recorded: Mapping[str, datetime], lane: Lane) -> dict[Timer, datetime]:
    """Returns the deadlines that pending timers have under names that Python 3.11 stored."""
    deadlines: defaultdict[str, list[datetime]] = defaultdict(list)
    for name in recorded.keys() - lane.timers.pending.keys():
        if is_inlined(name, lane):
            deadlines[setter_in(name)].append(recorded[name])
    found: dict[Timer, datetime] = {}
    unnamed = [one for one in lane.timers.pending.values() if not (one.call or one.deadline)]
    for setter, moments in deadlines.items():
        timers = [one for one in unnamed if setter_in(one.origin) == setter]
        if len(timers) == len(moments) == 1:
            found[timers[0]] = moments[0]
    return found
