"""Warns of a compensation that begins while the step that it may undo is still running.

    try:
        await asyncio.gather(run.step("book", book), approval(run))  # raises after a rejection
    except Rejected:
        await run.step("undo", undo)  # "book" is still running

Test: `test_a_compensation_that_overtakes_its_step_is_logged`.

[RUN-LISTEN-OVERTAKING] Once a wait has ended in a running pass, the worker warns if a step begins
    while the error of a `gather` is handled, and a step of the same `gather` still runs and is not
    cancelled.
"""

from durable_core.engines.failures import log
from durable_core.errors import Cancelled
from durable_flow.runtime._engine.suspension import Calls
from durable_flow.runtime._introspection.futures import error_in, futures_around
from durable_flow.runtime._introspection.tasks import handled_exceptions, tasks_awaited_by


def report_overtaking(calls: Calls, workflow: str, key: str) -> bool:
    """Warns if a step begins while a step of a failed `gather` still runs.

    Returns whether it has logged the warning.
    """
    handled = next(iter(handled_exceptions(calls.current_task())), None)
    if not isinstance(handled, Exception) or isinstance(handled, Cancelled):
        return False
    for branch in {*calls.lane.branches(), *calls.callers}:
        if not any(error_in(gather) is handled for gather in futures_around(branch)):
            continue
        left_behind = tasks_awaited_by(branch)
        for call in calls.executing:
            if call.task in left_behind and not call.task.cancelling():
                log.warning(
                    "%s: step %r begins after gather has raised %s, while step %r of that gather "
                    "still runs. If it compensates for that step, wait for it first, as with "
                    "gather(..., return_exceptions=True)",
                    workflow,
                    key,
                    type(handled).__name__,
                    call.key,
                )
                return True
    return False
