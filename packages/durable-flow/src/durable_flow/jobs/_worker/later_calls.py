"""The worker's half of `waiting_key=`: begins the next run for a later call.

`durable_flow.jobs._waiting_key` has the caller's half, and the clauses.
"""

from itertools import takewhile

from durable_core import keys
from durable_core.codec import is_same_value
from durable_core.contract import Failed, Finished
from durable_flow.runtime._interface.later_runs import (
    JOINED_READ,
    LAST_END,
    calls_in,
    cancel_marks,
    last_cancelled,
    last_joined,
    start_of,
)
from durable_flow.runtime._interface.turns import (
    Finish,
    TurnNotes,
    TurnView,
)
from durable_flow.runtime.history.signals import Signal
from durable_flow.runtime.history.waiters import end_record


async def join_equal_calls(records: TurnNotes) -> None:
    """Lets equal `delay` calls share a run that has failed before its function was called.

    These calls have the run's arguments, and the run's last pass has seen them. Each would fail the
    same way after all retries, and hold up a corrected call. [RUN-JOB-WAITING-KEY-FAILED]
    """
    loaded = records.loaded
    if JOINED_READ in records or last_cancelled(loaded) is not None:
        return
    arguments = records.get(keys.INPUT)
    equal = list(
        takewhile(lambda call: is_same_value(start_of(loaded, call), arguments), calls_in(loaded))
    )
    if equal:
        await records.note(JOINED_READ, equal[-1])


async def follow_run(
    turn: TurnView, records: TurnNotes, ended: Finished[object] | Failed
) -> Finish | None:
    """Returns the replacement for the end of a `waiting_key`'s run, if a later call has come.

    The replacement is the later call's run, or that run's cancellation. The store does not get an
    end that another run follows. So the end goes to the waiters from before the later call, and
    stays in the records of the next run. Clauses: [RUN-JOB-WAITING-KEY-RESULT]
    """
    joined = last_joined(records)
    later = calls_in(records, joined)
    if not later:
        return None
    following = await turn.next_run(joined)
    dropped = [call for call in later if following is None or call <= following.after]
    if dropped:
        marks = cancel_marks(records)
        reason = str(marks[-1].value if marks else records[keys.CANCEL])
        if following is None:
            return Finish.cancelled(reason)
        ended = Failed(reason, cancelled=True)
    assert following is not None  # without a next run, all later calls were dropped
    return await turn.restart(following, ended, _keep_end(ended, max([joined, *dropped])))


def _keep_end(ended: Finished[object] | Failed, last_call: str) -> Signal:
    """Returns the signal that keeps the end of a run during the next run."""
    return Signal(LAST_END, end_record(ended), has_id=True, origin=last_call)
