"""Which keys show that a call has begun or ended. A pass and a fork need different answers.

A pass asks what a call returns now. A sleep has its record from the beginning, and only the clock
ends it. Which failure counts depends on those that the pass has raised. So a pass looks under
`VALUE_PREFIXES`, and treats sleeps and failures separately.

A fork asks whether a call's outcome is fixed, so that a copy takes the same path. The deadline of a
sleep and a recorded failure fix it too: see `RESULT_PREFIXES`.
"""

from durable_core import keys
from durable_core.engines.records import History, attempt_key
from durable_flow.runtime.history._children import child_end_key, starting_call
from durable_flow.runtime.history._lost_attempts import read_begun_key
from durable_flow.runtime.history._order import open_calls_in

VALUE_PREFIXES = ("", keys.CLOCK, keys.READ)
"""The prefixes that, with a call's name, form the key of the value that the call returns."""
RESULT_PREFIXES = (*VALUE_PREFIXES, keys.FAILED, keys.SLEEP)
"""The prefixes that, with a call's name, form the key of a record that fixes the call's outcome."""
WAITING_PREFIXES = (keys.SLEEP, keys.UNTIL, keys.CHILD)
"""The key prefixes of what a sleep, a wait with a timeout or a child records before it waits."""

_PROGRESS_PREFIXES = (keys.START, keys.UNTIL, keys.CHILD, keys.WAITS_FOR)
_WORK_PREFIXES = (keys.CHILD, keys.START, keys.AGAIN, keys.FAILED)


def result_keys(records: History, call: str) -> set[str]:
    """Returns the keys that would fix the outcome of a call, including the end of its child."""
    found = {prefix + call for prefix in RESULT_PREFIXES}
    child_end = child_end_key(records, call)
    return found if child_end is None else found | {child_end}


def has_result(records: History, call: str) -> bool:
    """Returns whether one of a call's `result_keys` has a record."""
    return any(key in records for key in result_keys(records, call))


def progress_keys(call: str) -> set[str]:
    """Returns the keys that a call may record first, other than its `result_keys`."""
    return {attempt_key(call, 1), *(prefix + call for prefix in _PROGRESS_PREFIXES)}


def call_at_work(key: str) -> str | None:
    """Returns the step or child call that a reserved key shows to have begun, if any."""
    if key.startswith(keys.ATTEMPT):
        return read_begun_key(key)[0]
    return keys.call_of(key) if key.startswith(_WORK_PREFIXES) else None


def calls_announced_by(records: History, key: str) -> list[str]:
    """Returns the calls that a marker shows as made, perhaps before they have any record."""
    if key.startswith(keys.STARTING):
        return [starting_call(records, key.removeprefix(keys.STARTING))]
    return open_calls_in(records[key]) if key.startswith(keys.ORDER) else []
