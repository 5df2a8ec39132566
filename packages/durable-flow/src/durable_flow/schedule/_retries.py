"""A failed run that somebody has retried, and that waits for its turn. [RUN-SCHEDULE-RETRY]

`revive` leaves a request in the run. Before the run's function is called again, the worker sends a
`Retry` to the schedule, and lets the run wait. The schedule answers with a record in the run, which
then is its last run.

The run asks again at intervals. So it does not matter if the schedule has had no room, or a worker
that does not know retries has dropped the message.
"""

from contextlib import suppress

from durable_core import Durable, NotAsked
from durable_flow.schedule._moving import complete_move, send_change
from durable_flow.schedule._overlap import Retry, is_running
from durable_flow.schedule._plan import problem_with
from durable_flow.schedule._reading import latest_state
from durable_flow.schedule._state import Change


async def ask_for_turn[E](durable: Durable[E], schedule: str, retry: Retry) -> bool:
    """Queues a retried run in its schedule. Returns false if the run does not have to wait."""
    state = await latest_state(durable, schedule)
    if state is None or state.plan.overlap == "allow":
        return False
    # A schedule with an invalid plan starts nothing, and would never let the run begin.
    if problem_with(state.plan, state.due) is not None:
        return False
    if not await is_running(durable, schedule) and not await _has_moved(durable, schedule):
        return False
    if state.with_retry(retry) != state:
        with suppress(NotAsked):  # the schedule has just ended, as the run's next check will see
            await send_change(durable, schedule, Change(retry=retry))
    return True


async def _has_moved[E](durable: Durable[E], schedule: str) -> bool:
    """Returns whether a schedule only looked finished, because it was moving to another queue."""
    return await complete_move(durable, schedule) and await is_running(durable, schedule)
