"""Changes the recorded order for a step that failed in an earlier pass, and now runs again."""

from collections.abc import Collection
from functools import partial

from durable_core import keys
from durable_flow.runtime import history
from durable_flow.runtime._engine.added.kept_positions import has_followed
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.replay import Replay
from durable_flow.runtime.history._order import KEEPS_POSITION


def let_overtake(replay: Replay, key: str, steps: Collection[str]) -> None:
    """Lets the calls recorded after a call's failure return before its retry does.

    `steps` has the key, or the names of the steps of an `each`. [RUN-ORDER-RETRIED]
    """
    records = replay.records
    if key in records or not replay.order.expects_return(key):
        return
    # If nothing retries the workflow, as under `resume`, the workflow may have handled the failure,
    # so the order has to stay.
    is_retried = replay.failures.will_retry is not None
    if not is_retried or keys.CANCELLED in records or KEEPS_POSITION + key in records:
        return
    unfinished = [step for step in steps if step not in records]
    if unfinished and not any(_has_attempt(records, step) for step in unfinished):
        replay.order.overtaking.add_failed(key, partial(replay.ahead.unreached, replay.called))


async def record_positions(replay: Replay) -> None:
    """Records where the retried steps return in the next pass, after `PositionNeeded`."""
    records, overtaking = replay.records, replay.order.overtaking
    calls = [ticket.key for ticket in overtaking.overtaken]
    if overtaking.unreached and not await has_followed(records, calls[0], overtaking.unreached):
        overtaking.give_up_positions()
        return await replay.order.log.save()
    for call in calls:
        parts = [part for part in replay.calls.each_of if replay.calls.ordered_as(part) == call]
        failed = [step for step in parts or [call] if step not in records]
        await records.note(KEEPS_POSITION + call, failed)


def _has_attempt(records: Records, step: str) -> bool:
    """Returns whether a step has a record of a failed or a begun attempt."""
    markers = (history.attempt_key(step, 1), keys.FAILED + step, keys.START + step)
    return any(marker in records for marker in markers)
