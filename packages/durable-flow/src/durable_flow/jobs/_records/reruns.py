"""What a job that runs again keeps of its cancelled runs.

A restart removes all records. So the message that restarts the job carries them, in one dict for
each run.
"""

from collections.abc import Iterable, Mapping
from typing import cast

from durable_core import Failed, keys
from durable_flow.runtime._interface.later_runs import LAST_END
from durable_flow.runtime._interface.records import cancel_reason
from durable_flow.runtime.history import checkpoint_count, checkpoint_key
from durable_flow.runtime.history.reasons import JOB_STEP
from durable_flow.runtime.history.signals import Signal, signals_in
from durable_flow.runtime.history.waiters import end_record

_RUNS = "cancelled runs"


def rerun_message(records: Mapping[str, object]) -> dict[str, object]:
    """Returns the message that restarts a cancelled job. The engine does not deliver it."""
    signals = signals_in(records)
    left_out = {keys.INPUT, *(one.entry for one in signals if cancelled_runs([one]))}
    left_out |= {checkpoint_key(JOB_STEP, n) for n in range(1, checkpoint_count(records, JOB_STEP))}
    run = {key: value for key, value in records.items() if key not in left_out}
    end = end_record(Failed(cancel_reason(records), cancelled=True))
    end[_RUNS] = [*cancelled_runs(signals), run]
    return Signal(LAST_END, end, has_id=True).as_message()


def cancelled_runs(signals: Iterable[Signal]) -> list[Mapping[str, object]]:
    """Returns the records of each earlier run, oldest first, with only its last checkpoint."""
    ends = (cast("Mapping[str, object]", one.value) for one in signals if one.key == LAST_END)
    return [run for end in ends for run in cast("list[Mapping[str, object]]", end.get(_RUNS, []))]


def cancelled_checkpoints(signals: Iterable[Signal]) -> list[object]:
    """Returns the last checkpoint of each earlier run that has one, oldest first."""
    runs = cancelled_runs(signals)
    return [run[key] for run in runs for key in run if key.startswith(keys.CHECKPOINT)]
